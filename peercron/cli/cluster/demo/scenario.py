"""The steps of a demo: start the nodes, show the runs, kill and restart the leader, check the ledger, clean up."""

from __future__ import annotations

import contextlib
import json
import math
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import count, islice
from pathlib import Path
from threading import Event
from types import FrameType
from typing import TYPE_CHECKING, Any, NoReturn, cast

import click

from peercron.cli.cluster.demo.check import LedgerCheck, SampleJob
from peercron.cli.cluster.demo.jobs import FAILING, MOVING, RUN_AT_START, set_up_shop, short_jobs, with_mistake
from peercron.cli.cluster.demo.nodes import DemoNode, NodeEnded, ended_on_exit, make_nodes, move_to_free_ports
from peercron.cli.cluster.demo.output import Excerpt, attempt_line, local_time, start_of
from peercron.cli.errors import FAILED, OK
from peercron.client import Connection
from peercron.clock import SystemClock
from peercron.core.limits import LEDGER_KEPT_PER_JOB
from peercron.errors import Refused
from peercron.formats.api import routes
from peercron.system.host.file_status import exists
from peercron.system.host.timezone import zone_of_host
from peercron.units import counted, parse_instant_ms
from peercron.version import __version__

if TYPE_CHECKING:
    from peercron.formats.api.cluster import Status
    from peercron.formats.api.jobs import JobView
    from peercron.formats.api.runs import AttemptView, RunView

#: How long to wait until all nodes are ready, or until there is a new leader.
START_S = 60.0
#: A killed node restarts after this time, or earlier if the demo ends soon.
DOWN_S = 8.0
#: At its end, the demo waits up to this long for active runs to finish.
FINISH_S = 20.0
#: Pause between two looks at the nodes.
UPDATE_S = 0.2
#: The demo prints the runs at every nth look. Listing them costs a node more CPU time than running them.
PRINT_EVERY = 3
#: Pause between two checks for a new leader. It is short, because the demo measures the time without a leader.
LEADER_POLL_S = 0.005
#: The sample job `once` starts about this long after its creation.
AT_AHEAD_MS = 6_000
#: A run goes to the least busy node. So this many runs for each node reach the leader, unless it is far busier.
MOVING_TRIES_PER_NODE = 4
ON_PURPOSE = f"these jobs fail on purpose: {', '.join(FAILING)}"


@dataclass(frozen=True, slots=True)
class Takeover:
    """The leader that was killed, the new leader, and how long there was no leader."""

    killed: str
    leader: str
    term: int
    after_ms: int


@dataclass(slots=True)
class Scenario:
    """One demo from start to end. The first six fields are the options of `peercron demo`."""

    nodes: int
    for_s: float | None
    kill_at_s: float | None
    as_json: bool
    keep: bool
    verbose: bool = False
    clock: SystemClock = field(default_factory=SystemClock)
    demo_nodes: list[DemoNode] = field(default_factory=list)
    takeovers: list[Takeover] = field(default_factory=list)
    excerpt: Excerpt = field(default_factory=Excerpt)
    #: (run id, attempt number) of each attempt whose end the demo has seen.
    seen: set[tuple[str, int]] = field(default_factory=set)
    #: Killed nodes by name, each with the monotonic time at which the demo restarts it.
    restart_at_s: dict[str, float] = field(default_factory=dict)
    #: The keys of the shop's jobs.
    shop: set[str] = field(default_factory=set)

    def run(self) -> int:
        """Run the demo and return its exit code."""
        directory = Path(tempfile.mkdtemp(prefix="peercron-demo-"))
        claim = contextlib.ExitStack()
        self.demo_nodes = make_nodes(self.nodes, directory, claim)
        try:
            with claim, _sigterm_as_interrupt(), ended_on_exit(self.demo_nodes):
                return self._run(directory)
        except NodeEnded as error:
            self._print(f"peercron: {error}")
            return FAILED
        finally:
            if self.keep:
                self._print(f"data and logs are kept in {directory}")
            else:
                shutil.rmtree(directory, ignore_errors=True)

    def _run(self, directory: Path) -> int:
        place = f"kept in {directory}" if self.keep else f"in {directory}, deleted at the end"
        self._print(f"peercron {__version__} demo: {counted(self.nodes, 'node')} on 127.0.0.1, data {place}")
        began_s = self.clock.monotonic()
        try:
            self._start_nodes()
        except NodeEnded:
            # Another program can take a port between its choice and the start of its node.
            if not any(node.found_port_taken for node in self.demo_nodes):
                raise
            move_to_free_ports(self.demo_nodes)
            self._start_nodes()
        self._print_members(self.clock.monotonic() - began_s)
        jobs = self._sample_jobs(directory)
        before = self._apply(jobs)
        self._print_commands(jobs)
        with contextlib.suppress(KeyboardInterrupt):
            self._show_runs()
        self._print("ending: pausing the jobs and waiting for active runs")
        return self._report(self._check_ledger(jobs, before))

    def _print(self, text: str = "") -> None:
        """Print a line. With --json, lines go to stderr, because stdout is for the summary."""
        click.echo(text, err=self.as_json)

    # The start of the demo: start and show the members, create the sample jobs, and suggest commands.

    def _start_nodes(self) -> None:
        for node in self.demo_nodes:
            node.start()
        if not self._becomes_true(self._all_ready, START_S):
            logs = "".join(f"\n{node.name}: {node.end_of_log()}" for node in self.demo_nodes if not node.is_ready())
            raise NodeEnded(
                f"timed out after {START_S:g} s, waiting for the nodes to be ready; is the host busy?{logs}"
            )

    def _print_members(self, took_s: float) -> None:
        leader = self._status()["leader"]
        # Right after the start, only the leader knows the states of the other nodes.
        status = next(node for node in self.demo_nodes if node.name == leader).get(routes.GET_STATUS) or self._status()
        pids = {node.name: node.process.pid for node in self.demo_nodes if node.process is not None}
        for member in sorted(status["members"], key=lambda member: str(member["name"])):
            addresses = f"pid {pids[member['name']]}  peers {member['address']}  http http://{member['http']}"
            self._print(f"  {member['name']}  {addresses}  {member['state']}")
        self._print(f"{status['leader']} leads term {status['term']}, {took_s:.1f} s after the start")

    def _sample_jobs(self, directory: Path) -> list[SampleJob]:
        """Return the sample jobs.

        The job `fetch` sends its HTTP request to a follower if there is one, because the leader may be killed.
        """
        leader = self._status()["leader"]
        target = next((node for node in self.demo_nodes if node.name != leader), self.demo_nodes[0])
        at_ms = (self.clock.wall_ms() + AT_AHEAD_MS) // 1_000 * 1_000
        return short_jobs(target.url, at_ms) + set_up_shop(directory)

    def _apply(self, jobs: list[SampleJob]) -> dict[str, JobView]:
        """Create the jobs, make the shop's mistake, and start the first runs. Returns the cluster's jobs by key."""
        for revision in (jobs, map(with_mistake, jobs)):
            definitions = [job.definition for job in revision]
            self._connection().ask(routes.APPLY_JOBS, {"version": 1, "jobs": definitions})
        self.shop = {job.key for job in jobs if job.in_shop}
        for key in RUN_AT_START:
            self._connection().ask(routes.RUN_JOB.of(key), {})
        return self._jobs()

    def _print_commands(self, jobs: list[SampleJob]) -> None:
        """Print commands that the user can try in another terminal."""
        self._print(f"{len(jobs)} sample jobs run; {ON_PURPOSE}")
        first = self.demo_nodes[0]
        address = "" if first.url.endswith(":8400") else f"--addr {first.url} "
        program = Path(sys.executable).with_name("peercron")
        command = str(program) if exists(program) else f"{sys.executable} -m peercron"
        self._print(f"open {first.url}/ in a browser, or try these commands in a second terminal:")
        add, repair = "job add hi --every 3s --shell 'echo hi'", "job rollback billing/charge 1"
        for args in ("status", "job list", *["job logs -f hello", add, repair] * self.verbose):
            self._print(f"  {command} {address}{args}")
        wait = "" if self.for_s is None else f", or wait {self.for_s:g} s"
        self._print(f"times are in {zone_of_host().name}; end with Ctrl-C{wait}")
        self._print()

    # Methods that show the runs, kill the leader, and restart killed nodes.

    def _show_runs(self) -> None:
        began_s = self.clock.monotonic()
        looks = count()
        while (passed_s := self.clock.monotonic() - began_s) < (math.inf if self.for_s is None else self.for_s):
            if next(looks) % PRINT_EVERY == 0:
                self._print_attempts()
            self._note_killed()
            if self.kill_at_s is not None and passed_s >= self.kill_at_s and not self.takeovers:
                left_s = DOWN_S if self.for_s is None else (self.for_s - passed_s) / 2
                self._kill_leader(restart_at_s=began_s + passed_s + min(DOWN_S, left_s))
            self._restart_killed(self.clock.monotonic())
            Event().wait(UPDATE_S)

    def _note_killed(self) -> None:
        """Plan the restart of nodes that the user has killed. Raises NodeEnded if a node crashed or no node is left."""
        for node in self.demo_nodes:
            if node.alive or node.name in self.restart_at_s:
                continue
            if not node.killed or not any(other.alive for other in self.demo_nodes):
                node.check()
            self.restart_at_s[node.name] = self.clock.monotonic() + DOWN_S
            self._print(f"{self._now()}  {node.name} was killed, and restarts in {DOWN_S:g} s")
            self.excerpt.begin_again(self.clock.wall_ms())

    def _restart_killed(self, now_s: float) -> None:
        """Restart each killed node whose restart is due."""
        for node in self.demo_nodes:
            if node.name in self.restart_at_s and self.restart_at_s[node.name] <= now_s:
                del self.restart_at_s[node.name]
                node.start()
                self._print(f"{self._now()}  {node.name} is restarted")
                self.excerpt.begin_again(self.clock.wall_ms())

    def _kill_leader(self, restart_at_s: float) -> None:
        """Kill the leader, and wait until there is another one."""
        self._print_attempts()
        before = self._status()
        killed = next(node for node in self.demo_nodes if node.name == before["leader"])
        self._start_run_on(killed.name)
        self._print(f"{self._now()}  killing {killed.name}, the leader of term {before['term']} (kill -9)")
        killed_s = self.clock.monotonic()
        killed.kill()
        self.excerpt.begin_again(self.clock.wall_ms())
        self.restart_at_s[killed.name] = restart_at_s
        others = [node for node in self.demo_nodes if node.alive and node is not killed]
        led: list[Status] = []

        def has_new_leader() -> bool:
            answers = (node.get(routes.GET_STATUS) for node in others)
            led.extend(
                islice((each for each in answers if each and each["leader"] and each["term"] > before["term"]), 1)
            )
            return bool(led)

        self._wait_for(has_new_leader, START_S, "another leader", LEADER_POLL_S)
        after_ms = round((self.clock.monotonic() - killed_s) * 1_000)
        leader, term = led[0]["leader"] or "", led[0]["term"]
        self.takeovers.append(Takeover(killed.name, leader, term, after_ms))
        self._print(f"{self._now()}  {leader} leads term {term}, {after_ms} ms after the kill")
        killed.wait_for_exit()

    def _start_run_on(self, name: str) -> None:
        """Run a job until this node gets one of its runs, so that the demo can show how a run moves."""
        with contextlib.suppress(Refused):  # the user may have removed the job
            for _ in range(MOVING_TRIES_PER_NODE * self.nodes):
                run = self._connection().ask(routes.RUN_JOB.of(MOVING), {})
                if any(attempt["node"] == name for attempt in cast("RunView", run)["attempts"]):
                    return

    def _print_attempts(self) -> None:
        """Print the attempts that have ended since the last call."""
        for node in self.demo_nodes:
            answer = node.get(routes.LIST_RUNS, limit=200, consistency="stale") if node.alive else None
            if answer is not None:
                break
        else:
            return
        attempts = [(run, attempt) for run in answer["runs"] for attempt in run["attempts"]]
        for run, attempt in sorted(attempts, key=lambda pair: start_of(pair[1])):
            key = (run["id"], attempt["n"])
            if attempt["finished_at"] is not None and key not in self.seen:
                self.seen.add(key)
                self._print_attempt(run, attempt)

    def _print_attempt(self, run: RunView, attempt: AttemptView) -> None:
        left = self.excerpt.left
        if self.verbose or self.excerpt.takes(run, attempt):
            self._print(attempt_line(run, attempt, in_shop=run["job"] in self.shop))
        if left and not self.excerpt.left:
            self._print("..." if self.excerpt.since_ms else "... and so on; the dashboard and -v show every run")

    # Methods for the end of the demo: they check the ledger and print the result.

    def _check_ledger(self, jobs: list[SampleJob], before: dict[str, JobView]) -> LedgerCheck:
        """Pause the sample jobs, wait up to FINISH_S for their active runs, and check the ledger.

        The runs of the shop are cancelled. Jobs that the user has changed during the demo are left out.
        """
        self._note_killed()
        self._restart_killed(math.inf)
        self._wait_for(self._all_ready, START_S, "all nodes to be ready again")
        through_ms = self.clock.wall_ms() - 1_000
        check = LedgerCheck()
        jobs = check.leave_out_changed(jobs, before, self._jobs())
        for job in jobs:
            self._connection().ask(routes.PAUSE_JOB.of(job.key), {})
        self._cancel_runs([job for job in jobs if job.in_shop])
        if not self._becomes_true(lambda: not self._active_runs(jobs), FINISH_S):
            check.add_unfinished(self._active_runs(jobs))
        self._print_attempts()
        check.repeated_runs |= {run_id for run_id, number in self.seen if number > 1}
        created_ms = max(parse_instant_ms(job["created_at"]) for job in before.values())
        for job in (job for job in jobs if "after" not in job.definition):
            ledger = self._connection().ask(routes.READ_LEDGER.of(job.key))
            check.check_job(job, ledger["ledger"], after_ms=created_ms, through_ms=through_ms, kept=LEDGER_KEPT_PER_JOB)
        return check

    def _cancel_runs(self, jobs: list[SampleJob]) -> None:
        for run in self._active_runs(jobs):
            with contextlib.suppress(Refused):  # the run has ended meanwhile
                self._connection().ask(routes.CANCEL_RUN.of(run["id"]), {})

    def _active_runs(self, sample_jobs: list[SampleJob]) -> list[RunView]:
        jobs = self._jobs()
        present = [job for job in sample_jobs if job.key in jobs]
        keys = [job.key for job in present if jobs[job.key]["running"] or jobs[job.key]["queued"]]
        pages = [self._connection().ask(routes.LIST_RUNS_OF_JOB.of(key)) for key in keys]
        return [run for page in pages for run in page["runs"] if run["finished_at"] is None]

    def _jobs(self) -> dict[str, JobView]:
        page = self._connection().ask(routes.LIST_JOBS)
        return {f"{job['namespace']}/{job['name']}": job for job in page["jobs"]}

    def _report(self, check: LedgerCheck) -> int:
        """Print the result, and return the exit code."""
        passed = check.passed and (self.kill_at_s is None or bool(self.takeovers))
        self._print()
        if check.outcomes["failed"]:
            self._print(ON_PURPOSE)
        for line in check.lines(sorted(node.name for node in self.demo_nodes)):
            self._print(line)
        self._print("every slot is in the ledger exactly once" if passed else "the demo FAILED")
        if self.as_json:
            click.echo(json.dumps(self._summary(check, passed=passed)))
        return OK if passed else FAILED

    def _summary(self, check: LedgerCheck, *, passed: bool) -> dict[str, Any]:
        return {
            "ok": passed,
            **check.summary(),
            "nodes": [{"name": node.name, "runs": check.runs_of[node.name]} for node in self.demo_nodes],
            "takeovers": [
                {"killed": t.killed, "leader": t.leader, "term": t.term, "after_ms": t.after_ms} for t in self.takeovers
            ],
        }

    # Helper methods.

    def _connection(self) -> Connection:
        return Connection([node.url for node in self.demo_nodes if node.alive], timeout_s=15.0)

    def _status(self) -> Status:
        return self._connection().ask(routes.GET_STATUS)

    def _wait_for(self, condition: Callable[[], bool], timeout_s: float, what: str, pause_s: float = 0.05) -> None:
        if not self._becomes_true(condition, timeout_s, pause_s):
            raise NodeEnded(f"timed out after {timeout_s:g} s, waiting for {what}")

    def _becomes_true(self, condition: Callable[[], bool], timeout_s: float, pause_s: float = 0.05) -> bool:
        """Wait for a condition. Returns False if it is still not true after `timeout_s`."""
        deadline_s = self.clock.monotonic() + timeout_s
        while not condition():
            if self.clock.monotonic() > deadline_s:
                return False
            Event().wait(pause_s)
        return True

    def _all_ready(self) -> bool:
        return all([node.is_ready() for node in self.demo_nodes])  # noqa: C419 each call also checks the process

    def _now(self) -> str:
        return local_time(self.clock.wall_ms())


@contextlib.contextmanager
def _sigterm_as_interrupt() -> Iterator[None]:
    """Let SIGTERM end the demo in the same way as Ctrl-C, so that no node keeps running."""

    def interrupt(number: int, frame: FrameType | None) -> NoReturn:
        raise KeyboardInterrupt

    before = signal.signal(signal.SIGTERM, interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)
