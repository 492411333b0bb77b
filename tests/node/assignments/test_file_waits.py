"""An attempt of a job with `on.file` does not start while the next upload is writing the file."""

from __future__ import annotations

import asyncio
import math
from types import SimpleNamespace

import pytest

from peercron.clock import ManualClock
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import CancelRun
from peercron.core.model.policies import Guarantee
from peercron.core.row_copies import replace
from peercron.execution.reconciler.reconciler import Reconciler
from peercron.node.assignments.state_assignments import StateAssignments
from tests.core.builders import done, job, only_run
from tests.core.queries.slots.test_waiting_work import lead, outcomes
from tests.execution.probes.test_settling_files import CALM, Watcher, watching


class Member(Watcher):
    """A watcher with a reconciler. Each attempt reads the file at its launch, and never ends."""

    async def hold_a_run(self, **keys):
        """Let a file of one row come in a pause."""
        await self.start()
        done(self.state, PutJob(replace(job(self.state).definition, **keys)))
        #: The content of the file at each launch, and the problem of the attempt.
        self.launches, running = [], {}

        def launch(spec, _lost_after_s):
            running[spec.run_id, spec.token] = spec
            self.launches.append((self.file.read_text() if self.file.exists() else None, spec.problem))

        source = StateAssignments(
            self.machine, member_id="id-a", name=lambda: "a", url=lambda: "http://a", credential_of=lambda *_: ""
        )
        supervisor = SimpleNamespace(running=running, launch=launch, extend=lambda *_: None)
        self.reconciler = Reconciler(
            node_id="id-a", source=source, clock=ManualClock(), submit=self.submit, supervisor=supervisor
        )
        self.reconciler.extend_lease(math.inf, 0)
        self.reconciler.wait_for_files(self.health.reports)
        done(self.state, PauseCluster())
        self.append("first\n")
        assert await self.runs_after(CALM) == 1

    def resume(self):
        done(self.state, ResumeCluster())

    async def turn(self, seconds, *, uploads=False):
        for _ in range(seconds):
            if uploads:
                self.append()
            lead(self.state)
            self.reconciler.after_turn(self.session)
            await asyncio.sleep(1)


@pytest.fixture
def watcher(tmp_path):
    return Member(tmp_path / "orders.csv")


@pytest.mark.parametrize("guarantee", Guarantee)
@watching
async def test_a_run_that_has_waited_reads_no_part_of_the_next_upload(watcher, guarantee):
    await watcher.hold_a_run(guarantee=guarantee)
    watcher.file.write_text("")  # no probe has seen this when the run gets its attempt
    watcher.resume()
    await watcher.turn(30, uploads=True)
    await watcher.turn(CALM)
    assert watcher.launches == [("row\n" * 30, "")]


@pytest.mark.parametrize("content", ["first\n", None])
@watching
async def test_a_calm_or_absent_file_needs_no_second_turn(watcher, content):
    await watcher.hold_a_run()
    if content is None:
        watcher.file.unlink()
    watcher.resume()
    await watcher.turn(1)
    assert watcher.launches == [(content, "")]


@watching
async def test_a_cancel_ends_the_wait(watcher):
    await watcher.hold_a_run()
    watcher.resume()
    await watcher.turn(3, uploads=True)
    done(watcher.state, CancelRun(only_run(watcher.state).id))
    await watcher.turn(1, uploads=True)
    watcher.file.unlink()
    await watcher.turn(CALM)
    assert (watcher.launches, outcomes(watcher.state)) == ([], ["cancelled"])


@watching
async def test_an_attempt_needs_a_lease_after_its_wait_and_then_looks_again(watcher):
    await watcher.hold_a_run()
    watcher.resume()
    await watcher.turn(3, uploads=True)
    watcher.reconciler.extend_lease(-math.inf, 0)
    await asyncio.sleep(CALM)
    await watcher.turn(1, uploads=True)
    watcher.reconciler.extend_lease(math.inf, 0)
    await watcher.turn(3, uploads=True)
    assert watcher.launches == []
    await watcher.turn(CALM)
    assert len(watcher.launches) == 1


@watching
async def test_an_attempt_fails_if_the_upload_goes_on(watcher):
    await watcher.hold_a_run()
    watcher.resume()
    await watcher.turn(70, uploads=True)
    ((_, problem),) = watcher.launches
    assert str(watcher.file) in problem
