"""Finds the shards of large ended runs without unpacking such a run for each of them."""

from __future__ import annotations

from typing import NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run, Shard
from peercron.core.queries.runs.lookups import find_run, packed_runs_of, run_of_shard

#: A finder keeps this many unpacked runs.
UNPACKED_MAX = 4


class _Unpacked(NamedTuple):
    packed: tuple[bytes, ...]
    run: Run | None
    shards: dict[str, Shard]


class RunFinder:
    """Answers as `find_run` does, and remembers the ended runs that it has unpacked last."""

    def __init__(self) -> None:
        self._unpacked: dict[str, _Unpacked] = {}

    def find(self, state: ClusterState, run_id: str) -> Run | None:
        parent_id, mark, number = run_id.partition("#")
        if run_id in state.runs or parent_id in state.runs:
            return find_run(state, run_id)
        packed = tuple(packed_runs_of(state, parent_id))
        if not packed:
            return None
        known = self._unpacked.pop(parent_id, None)
        if known is None or known.packed != packed:
            run = find_run(state, parent_id)
            known = _Unpacked(packed, run, {str(shard.n): shard for shard in run.ended} if run is not None else {})
        self._unpacked[parent_id] = known
        if len(self._unpacked) > UNPACKED_MAX:
            del self._unpacked[next(iter(self._unpacked))]
        if not mark or known.run is None:
            return known.run
        return run_of_shard(known.run, known.shards[number]) if number in known.shards else None
