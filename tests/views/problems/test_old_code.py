"""A member with older code than another node is a problem."""

from __future__ import annotations

from peercron.core.commands.alerts import ReportProblems
from peercron.core.commands.members import ExpireSession
from peercron.core.model.alerts import ProblemKind, ProblemReport
from peercron.views.problems.advice import advice_for
from peercron.views.problems.old_code import members_with_old_code, outdated_text
from tests.core.builders import NOW, done
from tests.core.queries.nodes.test_code_versions import after_deployment, imports


def test_the_problem_names_the_member_and_ends_with_its_deployment() -> None:
    state = after_deployment()
    done(state, ReportProblems((ProblemReport(ProblemKind.OLD_CODE, "c", True),)))
    (problem,) = filter(None, members_with_old_code(state, NOW + 1))
    assert (problem.subject, problem.reason, problem.since_ms) == ("c", "the code of shop is newer on a, b", NOW)
    assert advice_for(state, problem, NOW).repair.note.startswith("install the new code on c")
    assert "newer on a, b;" in outdated_text(["a", "b"])
    imports(state, "c", "2")
    assert not any(members_with_old_code(state, NOW))


def test_a_member_that_is_down_runs_no_old_code() -> None:
    state = after_deployment()
    done(state, ExpireSession("id-c", 1))
    assert not any(members_with_old_code(state, NOW))
