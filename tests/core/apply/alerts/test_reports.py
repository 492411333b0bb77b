"""Problems that nodes report about themselves."""

from peercron.core.commands.alerts import ReportProblems
from peercron.core.model.alerts import ProblemKind, ProblemReport
from tests.core.builders import cluster, done


def test_a_report_renews_the_reason_of_a_disk_that_fills_up() -> None:
    state = cluster("a")
    for reason in ("91 % are used", "97 % are used"):
        done(state, ReportProblems((ProblemReport(ProblemKind.DISK, "a", is_open=True, reason=reason),)))
        assert [problem.reason for problem in state.problems.values()] == [reason]
