"""Replaces the repairs that reach beyond the namespaces of a reader."""

from __future__ import annotations

from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.views.problems.repairs import AskAdministrator, ConfirmDown, Look, SuggestedRepair
from peercron.views.sight import sight_of

TELL: Final = "tell an administrator of the cluster"
CROSSES: Final = "the repair needs rights in another namespace too; ask an administrator"


def within_sight(state: ClusterState, repair: SuggestedRepair, job_key: str = "") -> SuggestedRepair:
    """Return the repair, or whom to ask for it. `job_key`: the reader's job that has the problem, if any."""
    sight = sight_of(state)
    if sight.is_whole:
        return repair
    if isinstance(repair, ConfirmDown):
        return AskAdministrator(note=f"if {repair.node} is off, ask an administrator to run: {repair.command}")
    checks = {"job": sight.key, "queue": sight.key, "run": sight.run, "flow": sight.flow, "group": sight.group}
    seen = {field: sees(name) for field, sees in checks.items() if (name := getattr(repair, field, ""))}
    if not seen:  # it concerns a member or the cluster
        return AskAdministrator(note=f"{TELL}: {repair.note}" if repair.note else TELL)
    if all(seen.values()):
        return repair
    return Look(job=job_key, note=CROSSES) if job_key else AskAdministrator(note=CROSSES)
