"""Mode single: the least loaded member gets the run."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2b

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.runs import Run
from peercron.core.placement.result import Choice, preferred_members
from peercron.core.reasons import coded


def least_loaded(state: ClusterState, job: Job, run: Run, candidates: Sequence[Member]) -> Choice:
    """Choose the candidate with the fewest live attempts, among those that `preferred_members` returns.

    Ties are broken by `hash_weight`, so that the runs are spread evenly.
    """
    others = preferred_members(run, candidates, job.definition)
    if len(others) == 1:
        return Choice(others[0], coded("only_node_left" if len(candidates) > 1 else "only_node"))
    loads = [live_attempts_on(state, member) for member in others]
    least = min(loads)
    equals = [member for member, running in zip(others, loads, strict=True) if running == least]
    chosen = equals[0] if len(equals) == 1 else max(equals, key=lambda member: hash_weight(run.id, member.info.name))
    return Choice(chosen, _why(len(others), len(equals), least))


def live_attempts_on(state: ClusterState, member: Member) -> int:
    return len(state.live_attempts.get(member.info.id, ()))


def hash_weight(run_id: str, name: str) -> bytes:
    """Return the member's weight for this run. It decides between equally loaded members (rendezvous hashing).

    `hash()` cannot be used, because its results differ between processes.
    """
    return blake2b(f"{run_id}\n{name}".encode(), digest_size=8).digest()


def _why(others: int, equals: int, least: int) -> str:
    if equals > 1:
        return coded("least_loaded_by_hash", others, least, equals)
    return coded("least_loaded", others, least)
