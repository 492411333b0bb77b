"""Runs in a simulated cluster: nodes report starts and ends, and other nodes take over the runs of lost nodes."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee, Retry
from peercron.core.model.runs import Run
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import ManualTrigger
from tests.core.builders import all_runs
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.host import Host

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def work(seconds: float, exit_code: int = 0, **changes: object) -> Definition:
    """Return a job whose command runs for `seconds`, but ends at once when it gets SIGTERM."""
    task = CommandTask(("work", str(seconds), str(seconds), str(exit_code), "0.01"))
    return replace(Definition("job", ManualTrigger(), task), **changes)


def begin(quiet: QuietCluster, job: Definition) -> Host:
    """Start a run of the job, and return the host of its attempt."""
    quiet.put_job(job)
    quiet.ask(quiet.leader, write(RunJob("default/job")))
    quiet.run(0.6)
    return host_of(quiet, run(quiet))


def run(quiet: QuietCluster) -> Run:
    """Return the only run, as the leader knows it."""
    (found,) = all_runs(quiet.api(quiet.leader).state)
    return found


def host_of(quiet: QuietCluster, found: Run) -> Host:
    assert found.live_attempt is not None
    return next(host for host in quiet.cluster.hosts.values() if host.address == found.live_attempt.member)


def attempts(quiet: QuietCluster) -> list[str]:
    return [str(attempt.state) for attempt in run(quiet).attempts]


def test_the_start_and_the_end_of_an_attempt_are_reported() -> None:
    quiet = QuietCluster()
    host = begin(quiet, work(5, exit_code=3))
    (attempt,) = run(quiet).attempts
    assert attempt.state == "started"
    assert quiet.api(host).runs_here(run(quiet).id, attempt.token)
    quiet.run(6)
    (attempt,) = run(quiet).attempts
    assert (str(run(quiet).state), str(attempt.state), attempt.exit_code) == ("failed", "failed", 3)
    assert 5_000 <= (attempt.finished_ms or 0) - (attempt.started_ms or 0) < 5_100
    assert not quiet.api(host).runs_here(run(quiet).id, attempt.token)


def test_the_run_of_a_killed_node_continues_elsewhere_when_its_lost_after_is_over() -> None:
    quiet = QuietCluster()
    host = begin(quiet, work(20))
    host.kill()
    lease_s = quiet.cluster.plan.timers.lease_ms / 1_000
    quiet.run(2 * lease_s + 30 - 2)
    assert attempts(quiet) == ["started"]
    quiet.run(lease_s)
    assert attempts(quiet) == ["lost", "started"]
    assert host_of(quiet, run(quiet)) is not host
    quiet.run(21)
    assert attempts(quiet) == ["lost", "succeeded"]
    assert quiet.cluster.findings == []


def test_a_run_that_may_start_only_once_is_not_repeated() -> None:
    quiet = QuietCluster()
    begin(quiet, work(20, guarantee=Guarantee.AT_MOST_ONCE)).kill(power=True)
    quiet.run(300)
    assert attempts(quiet) == ["started"], "the node may still come back with the result"
    quiet.run(30)
    assert (str(run(quiet).state), attempts(quiet)) == ("lost", ["lost"])


def test_a_node_that_stops_lets_a_short_attempt_end_and_passes_on_a_long_one() -> None:
    for seconds, expected in ((1.2, ["succeeded"]), (20, ["lost", "started"])):
        quiet = QuietCluster()
        host = begin(quiet, work(seconds))
        quiet.stop(host)
        quiet.run(3)
        assert attempts(quiet) == expected
        assert not any(guardian.attempts for guardian in host.guardians)


def test_a_cancelled_run_ends_at_once_on_its_node() -> None:
    quiet = QuietCluster()
    host = begin(quiet, work(20))
    quiet.ask(quiet.leader, write(CancelRun(run(quiet).id)))
    quiet.run(1)
    assert (str(run(quiet).state), attempts(quiet)) == ("cancelled", ["cancelled"])
    assert not any(guardian.attempts for guardian in host.guardians)


def test_a_failed_attempt_is_repeated_after_its_pause() -> None:
    quiet = QuietCluster()
    begin(quiet, work(1, exit_code=1, retry=Retry(1, base_ms=3_000, jitter=False)))
    quiet.run(3)
    assert attempts(quiet) == ["failed"]
    quiet.run(3)
    assert attempts(quiet) == ["failed", "failed"]
    assert str(run(quiet).state) == "failed"


def test_the_end_of_an_attempt_is_reported_when_there_is_a_leader_again() -> None:
    quiet = QuietCluster()
    host = begin(quiet, work(3))
    others = [each for each in quiet.cluster.hosts.values() if each is not host]
    for other in others:
        quiet.cluster.network.block(host.name, other.name)
    quiet.run(3)
    quiet.cluster.network.heal()
    quiet.run(3)
    assert attempts(quiet) == ["succeeded"]
