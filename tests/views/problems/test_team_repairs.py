"""The repair in a team's message names nothing that the team may not see or do."""

from __future__ import annotations

from peercron.access.rights import rights_from
from peercron.access.visible_state import visible_state
from peercron.core.commands.jobs import PutJob
from peercron.core.model.alerts import OpenAlert, ProblemKind, problem_id
from peercron.core.model.tokens import Scope
from peercron.core.row_copies import replace
from peercron.views.problems.advice import repair_of_alert, with_unrepaired_flows
from peercron.views.problems.team_repairs import CROSSES
from tests.core.builders import NOW, cluster, definition, done

SHOP = rights_from([], [(Scope.READ, "shop")])


def with_alert(alert):
    state = cluster("a")
    done(state, PutJob(definition("load", namespace="shop")))
    state.problems[problem_id(alert.kind, alert.subject)] = alert
    return state


def test_a_flow_that_now_fails_at_a_foreign_step_keeps_its_told_step():
    told = OpenAlert(ProblemKind.FLOW, "shop/load", NOW, NOW, 1, step="shop/next")
    state = visible_state(with_alert(replace(told, step="lab/next")), SHOP)
    repair = repair_of_alert(state, told.kind, told.subject, NOW)
    assert (repair.command, repair.note) == ("peercron job explain shop/load", CROSSES)
    assert with_unrepaired_flows(state, told) == (told, 0)


def test_only_an_administrator_replaces_a_token():
    state = with_alert(alert := OpenAlert(ProblemKind.TOKEN_EXPIRES, "shop/ci", NOW, NOW, 1))
    notes = [repair_of_alert(each, alert.kind, alert.subject, NOW).note for each in (state, visible_state(state, SHOP))]
    assert notes[0] == "create a new token, and then revoke ci"
    assert notes[1] == f"tell an administrator of the cluster: {notes[0]}"
