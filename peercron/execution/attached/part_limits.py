"""Keeps the parts of an application's jobs from flooding its host and its database.

Each part has a thread or a process, and usually a connection to the database that the web server needs too. An import
declares the limit beside the definition, as `Job.default_per_node`. So an upgrade makes no new revision of the job.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from peercron.execution.interfaces import ImportedModule

#: The default of `concurrency.per_node` with `for_each`. It counts for each process of the application. So 32
#: processes, each with a request, stay within the 100 connections that PostgreSQL allows by default.
PARTS_PER_PROCESS: Final = 2
#: With one of these keys, the job's author has chosen how many parts run at a time.
_LIMITS: Final = ("concurrency", "pool")


def default_per_node(table: Mapping[str, Any]) -> int:
    """Return the limit for an application's job whose data decides the number of its parts. 0: it gets none.

    Other parts keep starting together, because they may wait for each other or never end: those with `sync` or one for
    each process, and the fixed number of `shards`.
    """
    return PARTS_PER_PROCESS if "for_each" in table and not any(key in table for key in _LIMITS) else 0


def with_part_limits(module: ImportedModule) -> ImportedModule:
    """Return an application's module with "limits_parts" if a job needs that."""
    if module.document is None or not any(map(default_per_node, module.document["jobs"])):
        return module
    return replace(module, document=module.document | {"limits_parts": True})
