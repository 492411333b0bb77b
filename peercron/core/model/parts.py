"""The parts of a run with `for_each`: one shard for each element of a list, and one result from all of theirs."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final

from peercron.core import rules
from peercron.core.limits import JSON_DEPTH_MAX, RESULT_BYTES_MAX, RESULTS_PER_FLOW_BYTES_MAX, SHARDS_MAX
from peercron.core.model.policies import ForEach
from peercron.core.model.runs import AttemptState, Run
from peercron.core.names import short_name
from peercron.core.part_names import part_name
from peercron.core.portable_text import is_too_deep, quoted
from peercron.core.reasons import ReasonError, coded

_as_json: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


def elements_of(for_each: ForEach, result: str) -> tuple[tuple[str, ...], tuple[bool, ...]]:
    """Return the list in a step's result as texts of params, and which of them are JSON.

    Raises ReasonError if there is no list, or it is too long.

    >>> elements_of(ForEach("default/list", "files", "file"), '{"files": ["a.csv", 7, {"id": null}]}')
    (('a.csv', '7', '{"id":null}'), (False, True, True))
    """
    name, step = quoted(for_each.result, rules.NEWEST), short_name(for_each.step)
    if is_too_deep(result):
        raise ReasonError(coded("list_too_deep", step, JSON_DEPTH_MAX))
    try:
        values = json.loads(result)[for_each.result]
        size = len(_as_json(values).encode())
    except (ValueError, KeyError, TypeError):
        raise ReasonError(coded("list_missing", name, step, f"{{{_as_json(for_each.result)}: […]}}")) from None
    if not isinstance(values, list):
        raise ReasonError(coded("list_invalid", name, step, part_name(_as_json(values))))
    if len(values) > SHARDS_MAX:
        raise ReasonError(coded("list_too_long", name, step, len(values), SHARDS_MAX))
    if size > RESULT_BYTES_MAX:  # the result of a step with `for_each` can be longer
        raise ReasonError(coded("list_too_large", step, RESULT_BYTES_MAX))
    texts = tuple([value if isinstance(value, str) else _as_json(value) for value in values])
    return texts, tuple([not isinstance(value, str) for value in values])


def result_of_parts(results: Sequence[str]) -> str:
    """Return the result of a step from those of its parts. An empty text stands for a part without a result.

    >>> result_of_parts(['{"rows":5}', ""])
    '{"parts":[{"rows":5},null]}'
    """
    return '{"parts":[' + ",".join([result or "null" for result in results]) + "]}"


def with_part_result(results: tuple[str, ...] | None, n: int, result: str) -> tuple[str, ...] | None:
    """Return `Run.part_results` with the result of part `n`."""
    if results is None or sum(map(len, results)) + len(result) > RESULTS_PER_FLOW_BYTES_MAX:
        return None
    return (*results[:n], result, *results[n + 1 :])


def result_of_run(run: Run) -> str:
    """Return the result that a successful run leaves for later steps. Empty: none."""
    if run.elements is not None:
        result = "" if run.part_results is None else result_of_parts(run.part_results)
        return result if len(result) <= RESULTS_PER_FLOW_BYTES_MAX else ""
    return next((attempt.result for attempt in reversed(run.tries) if attempt.state is AttemptState.SUCCEEDED), "")
