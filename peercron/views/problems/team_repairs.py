"""Replaces the repairs that reach beyond the namespaces of a reader."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from peercron.access.rights import Rights
from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.model.tokens import Scope, scope_text
from peercron.system.service_steps import advised
from peercron.views.problems.repairs import AskAdministrator, ConfirmDown, Look, SuggestedRepair

if TYPE_CHECKING:
    from peercron.formats.api.repairs import RepairView

TELL: Final = "tell an administrator of the cluster"
CROSSES: Final = "the repair needs rights in another namespace too; ask an administrator"
#: Kind of a repair -> the scope of its request. "look" needs none.
SCOPES: Final = {
    **dict.fromkeys(("retry_run", "retry_failed_parts", "retry_flow", "backfill", "run_job"), Scope.RUN),
    **dict.fromkeys(("replay_queue", "move_calls"), Scope.DATA),
    **dict.fromkeys(("confirm_down", "rewind", "replace_member"), Scope.ADMIN),
    "restore_revision": Scope.JOBS,
}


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
        return AskAdministrator(note=advised(f"{TELL}: {repair.note}", repair.note) if repair.note else TELL)
    if all(seen.values()):
        return repair
    return Look(job=job_key, note=CROSSES) if job_key else AskAdministrator(note=CROSSES)


def note_on_scope(rights: Rights, repair: RepairView) -> str:
    """Return the scope that a confined reader lacks for a repair and whom to ask, or "" if it lacks none."""
    if not rights.confined or (scope := SCOPES.get(repair["kind"])) is None:
        return ""
    key = "" if scope is Scope.ADMIN else repair.get("queue") or repair.get("job", "")
    names = [key.partition("/")[0], *repair.get("other_namespaces", ())]
    lacking = [scope_text(scope, name) for name in names if not rights.has(scope, name)]
    return f"this needs scope {' and '.join(lacking)}; ask an administrator" if lacking else ""
