"""Formats a line of a job's output as a line of the process's own log.

    2026-11-23T12:00:00.123Z info    n1 job_output job=default/a run=7f/1 attempt=1 | done
    {"time":"2026-11-23T12:00:00.123Z","level":"info","node":"n1","event":"job_output",…,"attempt":1,"line":"done"}

Nothing in a line is decoded or removed, because that could put together a secret that masking has not seen.
"""

from __future__ import annotations

import json
from contextlib import suppress
from functools import lru_cache
from typing import Final, NamedTuple

from peercron.system.text.control_characters import printable, printable_json
from peercron.units import format_instant

#: journald splits a line at 48 KiB. The rest would look like a line of the node, with a text that the job has chosen.
FORMATTED_BYTES_MAX: Final = 40 << 10
#: JSON that is nested more deeply stays text. Parsers such as jq refuse it, and then read no further line.
JSON_DEPTH_MAX: Final = 50


class Origin(NamedTuple):
    """The attempt that has written a line."""

    job: str
    run: str
    attempt: int


class JobLineFormatter:
    """Formats the lines of jobs for the node of this name. Each line begins with `prefix`."""

    def __init__(self, node: str, *, is_json: bool, prefix: str = "") -> None:
        self.node, self.is_json, self._prefix = node, is_json, prefix

    def format(self, origin: Origin, time_ms: int, text: str, *, is_partial: bool = False) -> bytes:
        """Return the line of the log with its line end, or several if the text is very long.

        `is_partial`: the job's line goes on in the next one.
        """
        line = self._prefix + _head(self.node, origin, time_ms, is_json=self.is_json)
        if not self.is_json:
            line += f"{' partial=true' * is_partial} | {printable(text, keep=_TAB)}\n"
        elif is_partial:
            line += f',"partial":true,"line":{_quoted(text)}}}\n'
        elif _is_json_object(text):  # under a key of its own, so that it cannot replace a field of the node
            line += f',"json":{printable_json(text.strip())}}}\n'
        else:
            line += f',"line":{_quoted(text)}}}\n'
        data, half = line.encode(), len(text) // 2
        if len(data) <= FORMATTED_BYTES_MAX or not half:
            return data
        first = self.format(origin, time_ms, text[:half], is_partial=True)
        return first + self.format(origin, time_ms, text[half:], is_partial=is_partial)


def log_time(time_ms: int) -> str:
    """Return the time of a log line. It always has milliseconds, so that lines sort by time as text."""
    return f"{_second(time_ms // 1_000)}.{time_ms % 1_000:03}Z"


@lru_cache(maxsize=1)
def _second(time_s: int) -> str:
    return format_instant(time_s * 1_000).removesuffix("Z")


_TAB: Final = "\t"
_encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


@lru_cache(maxsize=1)
def _head(node: str, origin: Origin, time_ms: int, *, is_json: bool) -> str:
    if is_json:
        fields = {"time": log_time(time_ms), "level": "info", "node": node, "event": "job_output"}
        return _encode(fields | origin._asdict())[:-1]
    return printable(
        f"{log_time(time_ms)} info    {node} job_output job={origin.job} run={origin.run} attempt={origin.attempt}"
    )


def _quoted(text: str) -> str:
    return printable_json(_encode(text))


def _is_json_object(text: str) -> bool:
    """Return whether the text is an object that strict parsers read too."""
    if text.lstrip().startswith("{"):
        with suppress(ValueError, RecursionError):
            value = json.loads(text)
            json.dumps(value, ensure_ascii=False, allow_nan=False).encode()  # refuses NaN, and half of a surrogate pair
            return text.count("{") + text.count("[") <= JSON_DEPTH_MAX or _depth(value) <= JSON_DEPTH_MAX
    return False


def _depth(value: object) -> int:
    if isinstance(value, dict):
        value = list(value.values())
    return 1 + max(map(_depth, value), default=0) if isinstance(value, list) else 0
