"""Finds the keys of a job that have no effect beside its other keys.

The reader refuses such a key, [defaults] do not give it, and the export of a stored job leaves it out. So the tables
here may have any form that people write, and may be invalid.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NamedTuple

from peercron.formats.jobspec.schema import JOB_KEYS
from peercron.formats.jobspec.triggers import TIME_KEYS

Job = Mapping[str, Any]


class _Need(NamedTuple):
    is_met: Callable[[Job], object]
    message: str


def _word(job: Job, key: str) -> str:
    """Return the value of a key, or that of its table's main key, in lower case. "": it has none."""
    value = job.get(key)
    value = value.get(JOB_KEYS[key].main_key) if isinstance(value, dict) else value
    return "" if value is None else str(value).strip().lower()


def _is_timed(job: Job) -> bool:
    return any(job.get(key) is not None for key in TIME_KEYS)


def _takes_only_items(job: Job) -> bool:
    """A Python function has a queue unasked, and may still be meant for runs by hand."""
    return bool(job.get("queue")) and _word(job, "mode") != "queue" and not job.get("class")


_ONLY_TIMED: Final = "allowed only with schedule, every or at"
_ALERTS: Final = _Need(
    lambda job: job["notify"].get("to") not in ([], ()),
    "allowed only in a job that alerts; name a channel in notify.to",
)
#: Path of a key -> what the job must have for its effect.
_NEEDS: Final = {
    "timezone": _Need(
        lambda job: _is_timed(job) or _word(job, "timezone") == "utc",
        f"{_ONLY_TIMED}; for the local time of a program, set TZ in env",
    ),
    "misfire": _Need(_is_timed, f"{_ONLY_TIMED}, because other jobs have no slots to miss"),
    "misfire.max": _Need(lambda job: _word(job, "misfire") == "all", 'allowed only with misfire.policy = "all"'),
    "exit_codes.retry": _Need(
        lambda job: _word(job, "retry") not in ("", "0") or job.get("queue"),
        "allowed only in a job with retries; add retry = 3, for example",
    ),
    "overlap": _Need(
        lambda job: not _takes_only_items(job) or _word(job, "overlap") == "allow",
        "does not apply to the items of a queue; for one item at a time, write concurrency = {per_job = 1}",
    ),
    "failback_after": _Need(lambda job: _word(job, "failback") in ("", "auto"), 'allowed only with failback = "auto"'),
    "keep_result": _Need(lambda job: job.get("queue"), "allowed only in a job that takes calls from a queue"),
    "cron_settings": _Need(lambda job: job.get("crontab"), "allowed only with crontab = true"),
    "mailfrom": _Need(lambda job: job.get("mailto"), "allowed only with mailto"),
    "ping_also": _Need(lambda job: job.get("ping") or job.get("ping_reference"), "allowed only with ping"),
    "notify.after": _ALERTS,
    "notify.remind": _ALERTS,
    "pause": _Need(lambda job: job.get("paused") is not None, "allowed only with paused = true"),
}
_PATHS: Final = [(path, *path.partition(".")[::2]) for path in _NEEDS]


def idle_keys(job: Job) -> dict[str, str]:
    """Return the path of each key without effect, with a message for users.

    >>> idle_keys({"mailfrom": "cron@example.org"})
    {'mailfrom': 'allowed only with mailto'}
    """
    found = {}
    for path, key, inner in _PATHS:
        value = job.get(key)
        if inner:
            value = value.get(inner) if isinstance(value, dict) else None
        if value not in (None, "", [], (), {}) and not _NEEDS[path].is_met(job):
            found[path] = _NEEDS[path].message
    return found


def without_keys(job: Job, paths: Iterable[str]) -> dict[str, Any]:
    """Return a table without the keys at these paths, and without the tables that become empty."""
    left = dict(job)
    for key, _, inner in (path.partition(".") for path in paths):
        if not inner:
            left.pop(key, None)
        elif isinstance(left.get(key), dict):
            left[key] = {name: value for name, value in left[key].items() if name != inner}
            if not left[key]:
                del left[key]
    return left
