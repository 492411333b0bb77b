"""Keeps the parts of an application's jobs from flooding its host and its database.

Each part has a thread or a process, and usually a connection to the database that the web server needs too. The limit
becomes a key of the job, so each release obeys it, and `job show` and the reasons of waiting parts name it.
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


def with_part_limits(module: ImportedModule) -> ImportedModule:
    """Return the module with a `concurrency` for each job whose data decides the number of its parts.

    Other parts keep starting together, because they may wait for each other or never end: those with `sync` or one for
    each process, and the fixed number of `shards`.
    """
    if module.document is None:
        return module
    jobs, warnings = [], [*module.document.get("warnings", ())]
    for table in module.document["jobs"]:
        is_unlimited = not any(key in table for key in _LIMITS)
        needs_limit = is_unlimited and "for_each" in table
        jobs.append(table | {"concurrency": {"per_node": PARTS_PER_PROCESS}} if needs_limit else table)
        if is_unlimited and isinstance(shards := table.get("shards"), int) and shards > QUIET_SHARDS_MAX:
            warnings.append(_flood_warning(table))
    return replace(module, document=module.document | {"jobs": jobs} | ({"warnings": warnings} if warnings else {}))


def _flood_warning(table: Mapping[str, Any]) -> str:
    why = f"its {table['shards']:,} shards start at once, and may use up the connections of the application's database"
    limited, together = f'{{"per_node": {PARTS_PER_PROCESS}}}', '{"per_node": 0}'
    return f"{table['class']}: {why}; write concurrency={limited}, or {together} if they must start together"
