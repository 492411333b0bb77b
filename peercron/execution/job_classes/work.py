"""The work of a Python job, and its result. Class processes and attached processes get and return the same."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from peercron.core.dropped_results import NO_DICT
from peercron.core.names import ANY_RESULT
from peercron.execution.flow_result_files import TOO_DEEP, encode_result
from peercron.system.serialization.json_conversion import DroppedValue, to_json

if TYPE_CHECKING:
    from peercron.core.model.task_kinds import ClassTask
    from peercron.execution.interfaces import AttemptSpec


def work_of(spec: AttemptSpec, task: ClassTask, *, ca: str, now_ms: int) -> dict[str, Any]:
    """Return all that a process needs for an attempt, besides its variables. `ca` is the path of a CA file, or ""."""
    work = {
        "target": task.target,
        "deadline_ms": now_ms + spec.timeout_ms if spec.timeout_ms else 0,
        "params": [list(pair) for pair in spec.params],
        "checkpoint": spec.checkpoint.decode(),
        "ca": ca,
        # An attempt that is meant to work without the cluster must not hang in a call to it.
        "waits_for_cluster": not spec.outlives_session,
    }
    if spec.payload is not None:
        work |= {"payload": b64encode(spec.payload).decode(), "payload_type": spec.payload_type}
    if spec.results is not None:
        work["results"] = json.loads(spec.results)
    if spec.is_call:
        work["is_call"] = True
    if ANY_RESULT in spec.env:
        work["any_result"] = True
    return work


def result_of(returned: object, work: Mapping[str, Any]) -> tuple[str, str]:
    """Return (the result as JSON, ""), ("", why it is dropped), or ("", "") if the attempt has no result.

    >>> result_of({"rows": 5}, {"results": {}}), result_of({"rows": 5}, {})
    (('{"rows":5}', ''), ('', ''))
    """
    if work.get("is_call"):
        return value_json(returned)
    if "results" not in work or returned is None:
        return "", ""
    result, dropped = value_json(returned)
    if isinstance(returned, dict) or result.startswith("{"):
        return result, dropped
    return (result, dropped and NO_DICT + dropped) if work.get("any_result") and result != "null" else ("", "")


def value_json(returned: object) -> tuple[str, str]:
    """Return (the value of a call as JSON, ""), or ("", why it is dropped). No value fails its run.

    >>> value_json({1, 2}), value_json(float("nan"))[0]
    (('[1,2]', ''), '')
    """
    if isinstance(returned, DroppedValue):
        return "", returned.why
    try:
        return encode_result(to_json(returned)), ""
    except RecursionError:
        return "", TOO_DEEP
    except Exception as error:  # noqa: BLE001 - reading a value may run code of the job
        return "", str(error) or type(error).__name__
