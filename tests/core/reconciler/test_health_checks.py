"""Each member runs the local checks for itself, and those with `by_peers` for every node that may run the job."""

from __future__ import annotations

from peercron.core.commands.members import DrainMember
from peercron.core.model.health_checks import Check, CommandProbe, EndpointProbe
from peercron.core.reconciler.health_checks import AssignedCheck, assigned_checks
from tests.core.builders import cluster, done, put

OWN, PORT = Check("disk", CommandProbe(("true",))), Check("port", EndpointProbe("", 80))


def test_a_member_runs_own_checks_on_itself_and_checks_by_peers_on_all() -> None:
    state = cluster("a", "b", "c", "drained")
    done(state, DrainMember("id-drained"))
    first = put(state, "first", checks=(OWN, PORT), nodes=("a", "b", "drained")).uid
    second = put(state, "second", checks=(OWN,), nodes=("c",)).uid
    put(state, "without")
    ports = [AssignedCheck(first, PORT, f"id-{name}", f"{name}:7400") for name in "ab"]
    assert assigned_checks(state, "id-a") == [AssignedCheck(first, OWN, "id-a", "a:7400"), *ports]
    assert assigned_checks(state, "id-c") == [*ports, AssignedCheck(second, OWN, "id-c", "c:7400")]
    assert assigned_checks(state, "id-drained") == ports
