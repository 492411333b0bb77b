"""Recognizes `crontab import --apply` of release 0.5.0 and older, which sends its jobs like a job file.

The rules for files would break it: it gives `paused = true` only to new jobs, and has no `?take_over=1`, although it
asks its user before it takes over a job.
"""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from peercron.daemon.http.older_commands import may_be_older_command
from peercron.first_use import lazy_pattern
from peercron.formats.api.jobs_toml import TOML

#: The name ends with a hash of the crontab's line, and with a number if the line is repeated.
_NAME: Final = lazy_pattern(r"-[0-9a-f]{6}(-\d+)?\Z")
#: All keys that those releases write.
_KEYS: Final = frozenset({
    "name", "namespace", "schedule", "timezone", "shell", "command", "background", "env", "user", "cwd",
    "mailto", "mailfrom", "workers", "mode", "nodes", "overlap", "paused",
})  # fmt: skip


def is_older_import(request: web.Request, body: dict[str, Any], *, prune: bool) -> bool:
    """Return whether a valid job file is such an import."""
    if not may_be_older_command(request) or request.content_type == TOML or not prune:
        return False
    return body.keys() == {"version", "owner", "jobs"} and all(map(_is_converted_line, body["jobs"]))


def _is_converted_line(job: Any) -> bool:
    if not isinstance(job, dict) or not job.keys() <= _KEYS:
        return False
    return job.get("overlap") == "allow" and _NAME.search(job["name"]) is not None
