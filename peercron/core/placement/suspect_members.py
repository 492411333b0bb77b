"""Suspects: members that the leader cannot reach, although their session is still open.

A suspect stays eligible, and keeps its place in a rotation or as an incumbent. It only gets no run that another member
may take.
"""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core.model.members import Member
from peercron.core.model.policies import RetryOn
from peercron.core.model.runs import Run
from peercron.core.queries.attempts.retries import prefer_by_policy


def without_suspects(members: Sequence[Member]) -> Sequence[Member]:
    """Return the members that are not suspect. If all of them are, return all."""
    return [member for member in members if not member.suspect] or members


def trusted_for(run: Run, candidates: Sequence[Member]) -> Sequence[Member]:
    """Return the candidates without the suspects, except a suspect to which `retry.on = "same_node"` ties the run."""
    trusted = without_suspects(candidates)
    if len(trusted) < len(candidates) and run.definition and run.definition.retry.on is RetryOn.SAME_NODE:
        return without_suspects(prefer_by_policy(run, candidates))
    return trusted
