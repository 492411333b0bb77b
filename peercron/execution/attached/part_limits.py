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
#: More `shards` than this get a warning, unless the job limits them.
QUIET_SHARDS_MAX: Final = 32
#: With one of these keys, the job's author has chosen how many parts run at a time.
_LIMITS: Final = ("concurrency", "pool")


def default_per_node(table: Mapping[str, Any]) -> int:
    """Return the limit for an application's job whose data decides the number of its parts. 0: it gets none.

    Other parts keep starting together, because they may wait for each other or never end: those with `sync` or one for
    each process, and the fixed number of `shards`.
    """
    return PARTS_PER_PROCESS if "for_each" in table and _is_unlimited(table) else 0


def with_part_limits(module: ImportedModule) -> ImportedModule:
    """Return an application's module with "limits_parts" if a job needs that, and with warnings of many shards."""
    if module.document is None:
        return module
    sharded = [table for table in module.document["jobs"] if isinstance(table.get("shards"), int)]
    flooding = [table for table in sharded if _is_unlimited(table) and table["shards"] > QUIET_SHARDS_MAX]
    warnings = [*module.document.get("warnings", ()), *map(_flood_warning, flooding)]
    more = {"limits_parts": any(map(default_per_node, module.document["jobs"])), "warnings": warnings}
    return replace(module, document=module.document | {key: value for key, value in more.items() if value})


def _is_unlimited(table: Mapping[str, Any]) -> bool:
    return not any(key in table for key in _LIMITS)


def _flood_warning(table: Mapping[str, Any]) -> str:
    why = f"its {table['shards']:,} shards start at once, and may use up the connections of the application's database"
    limited, together = f'{{"per_node": {PARTS_PER_PROCESS}}}', '{"per_node": 0}'
    return f"{table['class']}: {why}; write concurrency={limited}, or {together} if they must start together"
