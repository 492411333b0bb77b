"""Routes of pools. A pool limits how many attempts of its jobs run at the same time."""

from __future__ import annotations

from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import DeletePool, SetPool
from peercron.core.limits import POOL_SIZE_MAX
from peercron.core.queries.capacity import pool_use
from peercron.http.routes.named_row_routes import NamedTable


def pool_view(state: ClusterState, name: str) -> dict[str, Any]:
    """Return the JSON of a pool: its size, how many places are taken, and the waiting runs, the next one first."""
    queue = list(state.pool_lines.get(name, ()))
    return {"name": name, "size": state.pools[name], "used": pool_use(state, name), "waiting": queue}


def _is_size(value: Any) -> bool:
    return type(value) is int and 0 <= value <= POOL_SIZE_MAX


POOLS = NamedTable(
    kind="pool",
    rows=lambda state: state.pools,
    view=pool_view,
    field="size",
    is_valid=_is_size,
    must_be=f"a whole number from 0 (nothing runs) to {POOL_SIZE_MAX}",
    put=SetPool,
    delete=DeletePool,
)
ROUTES = tuple(POOLS.routes())
