"""A cluster in one process: the core's state machine, planner and reconciler with a clock that the test controls."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, replace
from datetime import UTC, datetime
from typing import Any

from peercron.client.request_encoding import key_parts, seconds
from peercron.clock import ManualClock
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refused, Verdict
from peercron.core.commands import Command
from peercron.core.commands.external_triggers import CallHook
from peercron.core.commands.jobs import ApplyJobs, PutJob
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptFinished, AttemptReady, AttemptStarted, CancelRun, Contend, RunJob
from peercron.core.commands.size_limits import oversize
from peercron.core.feature_level import LEVEL
from peercron.core.limits import NO_RETRY
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.members import MemberInfo, Role
from peercron.core.model.params import Params
from peercron.core.model.runs import LIVE_RUN_STATES, AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.planner.planner import Planner
from peercron.core.queries.attempts.inputs import inputs_of
from peercron.core.queries.flows.packed_flows import places_of_flows
from peercron.core.queries.runs import lookups as run_queries
from peercron.core.queries.runs.known_params import flaw_of_request
from peercron.core.reasons import split_flaw, words
from peercron.core.reconciler.assignments import AttemptRows, assignments, attempt_rows
from peercron.core.reconciler.attempts import (
    CancelUnstarted,
    Instruction,
    JoinContest,
    ReportReady,
    ReportStart,
    Start,
    StartPrepared,
    Stop,
    decide,
)
from peercron.core.row_copies import replace as replace_row
from peercron.core.validation.params import only_declared
from peercron.errors import ConfigError, JobNotFound, Problem
from peercron.errors import Refused as RefusedError
from peercron.formats.jobspec.declared_pools import contradictions, read_pool, split_pool
from peercron.formats.jobspec.parse import read_job
from peercron.jobs import AnyJob, Job, Pool, class_loader, registry
from peercron.jobs.calls import LOCAL_QUEUES
from peercron.jobs.class_keys import job_keys
from peercron.jobs.package_modules import import_parts
from peercron.system.serialization.json_conversion import StoredValue, to_json, to_param
from peercron.testing.attempt import AttemptEnd, LocalAttempt, facts_of, problem_of_env
from peercron.testing.client import decoded
from peercron.testing.loop_driver import LoopDriver
from peercron.testing.outcome import FlowOutcome, Outcome, flow_outcome, outcome_of
from peercron.testing.queues import LocalQueues
from peercron.testing.virtual_time_loop import VirtualLoop
from peercron.units import Duration

START = datetime(2026, 1, 1, tzinfo=UTC)
#: Maximum number of rounds of planning, applying and starting at one instant. If more are needed, the cluster is
#: assumed to be in an endless loop and raises AssertionError.
ROUNDS_MAX = 10_000


class LocalCluster:
    """Runs job classes on a cluster of one or more nodes in this process.

    with LocalCluster(Report, start=datetime(2026, 12, 1, tzinfo=UTC)) as cluster:
        cluster.advance("1d")
        assert [run.state for run in cluster.runs("nightly-report")] == ["succeeded"]

    The cluster has an event loop of its own, so use it in a plain `def test…`, not in an `async def`. While it is
    open, it gets all calls of `enqueue` in this process. Waiting for a result lets its time pass.

    Args:
        jobs: decorated functions, job classes, or names of modules or packages. A job that a real cluster would refuse
            raises ConfigError.
        start: the initial time.
        nodes: names of the nodes. They also stand in for the workers of jobs with `workers`.
        pools: the pools that an operator or a file would make. They replace those that the jobs declare.
    """

    def __init__(
        self, *jobs: AnyJob | str, start: datetime = START, nodes: Sequence[str] = ("n1",), pools: Iterable[Pool] = ()
    ) -> None:
        self._clock = ManualClock(wall_ms=round(start.timestamp() * 1_000))
        #: The replicated state, for details that no method returns. Tests may read it, but must not modify it.
        self.state: ClusterState = ClusterState()
        self._leases = _Leases()
        #: Set when something happened that the planner or the nodes may have to react to.
        self._wake = asyncio.Event()
        #: Wakes the callers of `changed`. Each applied command sets this event and replaces it with a new one.
        self._changed = asyncio.Event()
        #: Node -> number of its session.
        self._sessions = dict.fromkeys(nodes, 0)
        self._running: dict[tuple[str, int], LocalAttempt] = {}
        #: Attempts that wait at a barrier (`sync = true`), each with the name of its node.
        self._held: dict[tuple[str, int], tuple[str, AttemptRows]] = {}
        #: Run -> exception of its last attempt.
        self._errors: dict[str, BaseException | None] = {}
        #: "module:Class" -> class.
        self._classes: dict[str, type[Job]] = {}
        self._checkpoints_until_crash = 0
        for name in nodes:
            self._open_session(name)
        for pool in [read_pool(asdict(each)) for each in pools]:
            self._do(SetPool(pool.name, pool.size, rate=pool.rate))
        tables = [self._add_job(kind) for kind in dict.fromkeys(kind for job in jobs for kind in _classes_of(job))]
        if reasons := contradictions(tables):
            raise ConfigError([Problem("", reason) for reason in dict.fromkeys(reasons.values())])
        if missing := sorted({job.definition.pool for job in self.state.jobs.values()} - {"", *self.state.pools}):
            advice = f'pass pools=[peercron.Pool("{missing[0]}", 1)]'
            raise ConfigError([Problem("pool", f"there is no pool {missing[0]}, so its runs would wait; {advice}")])
        self._planner = Planner(self.state)
        self._loop = VirtualLoop(self._clock)  # created last, so that an error above leaves no loop open
        self._driver = LoopDriver(self._loop)
        self._queues = LocalQueues(self, self._loop, self._driver, self._clock, self._run_until)
        LOCAL_QUEUES.append(self._queues)

    def __enter__(self) -> LocalCluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Cancel all running attempts and close the event loop."""
        for attempt in self._running.values():
            attempt.end(AttemptState.LOST, "the cluster was closed")
        tasks = asyncio.all_tasks(self._loop)
        for task in tasks:
            task.cancel()
        if tasks:
            self._loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
        self._loop.close()
        if self._queues in LOCAL_QUEUES:
            LOCAL_QUEUES.remove(self._queues)

    # Methods that tests call.

    @property
    def now(self) -> datetime:
        """The current time of the cluster."""
        return datetime.fromtimestamp(self._clock.wall_ms() / 1_000, UTC)

    def run(self, name: str, **params: object) -> Outcome:
        """Run a job now, like `peercron job run`, and wait until the run has ended."""
        run_id = self._request(name, params)
        self._run_until(lambda: self._has_ended(run_id))
        return self._outcome(run_id)

    def start(self, name: str, /, **params: object) -> Outcome:
        """Run a job now, and return before any time passes. So several runs can compete for a lock or a pool."""
        run_id = self._request(name, params)
        self.advance(0)
        return self._outcome(run_id)

    def flow(self, name: str, **params: object) -> FlowOutcome:
        """Run a job now, and wait until the whole flow has ended: the job and all jobs that run after it."""
        outcome = self.run(name, **params)
        run = run_queries.find_run(self.state, outcome.id)
        if run is None:
            raise RefusedError("conflict", f"{name} did not run: {outcome.reason}")
        if not run.flow:
            raise RefusedError("conflict", f"no job runs after {name}, so it begins no flow; use `run`")
        self._run_until(lambda: run.flow not in self.state.flows)
        return flow_outcome(self.state, run.flow)

    def flows(self, name: str) -> list[FlowOutcome]:
        """Return the flows that a job began, the oldest first."""
        uid = self.state.job_uids.get(_key(name))
        if uid is None:
            raise JobNotFound(_key(name))
        return [flow_outcome(self.state, place.flow_id) for place in reversed(places_of_flows(self.state, uid))]

    def call_webhook(self, name: str, payload: object = None, event: str = "") -> Outcome:
        """Call the webhook of a job with a JSON payload, as a service does, and wait until the run has ended."""
        payload = to_json(payload)
        fields = payload if isinstance(payload, dict) else {}
        params = tuple([(key, value if isinstance(value, str) else json.dumps(value)) for key, value in fields.items()])
        if event and (uid := self.state.job_uids.get(_key(name))):
            params = only_declared(self.state.jobs[uid].definition, params)
        body = Payload((json.dumps(payload).encode(),), "application/json", event)
        run_id = str(self._do(CallHook(_key(name), params, body)).value)
        self._run_until(lambda: self._has_ended(run_id))
        return self._outcome(run_id)

    def advance(self, duration: Duration) -> None:
        """Let time pass ("90s", "1h30m", a timedelta or seconds). Jobs that become due are run."""
        until_ms = self._clock.wall_ms() + round(seconds(duration) * 1_000)
        self._run_until(lambda: False, until_ms)

    def runs(self, name: str) -> list[Outcome]:
        """Return the runs of a job, the oldest first. Slots without a run (skipped, missed) are included."""
        uid = self.state.job_uids.get(_key(name))
        if uid is None:
            raise JobNotFound(_key(name))
        ended = [entry.run_id for entry in run_queries.entries_of(self.state, uid)]
        outcomes = [self._outcome(run_id) for run_id in (*ended, *self.state.live_runs.get(uid, ()))]
        # `outcomes` is not in slot order: a skipped slot ends at once, even while an earlier run is still live.
        return sorted(outcomes, key=lambda outcome: outcome.slot)

    def cancel(self, run_id: str) -> Outcome:
        """Cancel a queued or running run and wait until it has ended."""
        self._do(CancelRun(run_id))
        self._run_until(lambda: self._has_ended(run_id))
        return self._outcome(run_id)

    def queued(self, name: str) -> list[StoredValue]:
        """Return the payloads of the items in a queue, in the order in which they were put."""
        items = self.state.items.get(_key(name), {}).values()
        return [item.payload if item.binary else json.loads(item.payload) for item in items]

    def value(self, key: str) -> StoredValue:
        """Return the value of a key in the shared state, or None. A value that is not JSON is returned as bytes."""
        namespace, name = key_parts(key)
        found = self.state.keys.get(namespace, {}).get(name)
        return None if found is None else decoded(found.value)

    def crash_after_checkpoints(self, count: int) -> None:
        """Make a node crash and restart when it stores the `count`-th checkpoint from now, counted over all jobs.

        If the interrupted run gets another attempt, the new attempt finds that checkpoint in `ctx.last_checkpoint`.
        """
        self._checkpoints_until_crash = count

    # Methods that move the clock.

    def _run_until(self, done: Callable[[], bool], until_ms: int | None = None) -> None:
        """Run the cluster until `done()` is true or the clock reaches `until_ms`."""
        self._driver.run_alone(lambda: self._run(done, until_ms))

    async def _run(self, done: Callable[[], bool], until_ms: int | None) -> None:
        while True:
            self._wake.clear()
            self._apply_due_commands()
            await self._loop.idle()
            if self._wake.is_set():
                continue
            if done() or (until_ms is not None and self._clock.wall_ms() >= until_ms):
                return
            due_ms = [at_ms for at_ms in (self._planner.next_due_ms(), until_ms) if at_ms is not None]
            due_ms += self._leases.ends_ms()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(max(1, min(due_ms) - self._clock.wall_ms()) / 1_000 if due_ms else None):
                    await self._wake.wait()

    def _apply_due_commands(self) -> None:
        """Do everything that is due now. This may take several rounds, because one step can make another one due."""
        for _ in range(ROUNDS_MAX):
            now_ms = self._clock.wall_ms()
            commands = [*self._planner.plan(now_ms), *self._leases.expired(self.state, now_ms)]
            for command in commands:
                self._planner.settle(command, self._apply(command))
            if not self._dispatch() and not commands:
                return
        raise AssertionError(f"the cluster is not idle after {ROUNDS_MAX} rounds")

    # Methods that act for the nodes.

    def _dispatch(self) -> bool:
        """Carry out what each node has to do. Returns whether there was anything to do."""
        instructions = [(name, step) for name in self._sessions for step in self._instructions(name)]
        rows = {
            step.run_id: attempt_rows(self.state, step.run_id) for _, step in instructions if isinstance(step, Start)
        }
        for name, step in instructions:
            match step:
                case Start(run_id, token, held=True):
                    self._held[run_id, token] = (name, rows[run_id])
                case Start(run_id):
                    self._start(name, rows[run_id])
                case ReportReady(run_id, token):
                    self._do(AttemptReady(run_id, token))
                case StartPrepared(run_id, token):
                    self._start(*self._held.pop((run_id, token)))
                case JoinContest(run_id):
                    self._do(Contend(run_id, name, self._sessions[name]))
                case ReportStart(run_id, token):
                    self._do(AttemptStarted(run_id, token, self._clock.wall_ms()))
                case CancelUnstarted(run_id, token, reason):
                    self._report_not_started(run_id, token, reason)
                case Stop(run_id, token, reason) if (run_id, token) in self._held:
                    del self._held[run_id, token]
                    self._report_not_started(run_id, token, reason)
                case Stop(run_id, token, reason):
                    self._running[run_id, token].end(AttemptState.CANCELLED, reason)
        return bool(instructions)

    def _instructions(self, name: str) -> list[Instruction]:
        running = [key for key, attempt in self._running.items() if attempt.node == name]
        held = [key for key, (holder, _) in self._held.items() if holder == name]
        steps = decide(assignments(self.state, name, self._sessions[name]), [*running, *held])
        return [step for step in steps if not self._in_progress(step)]

    def _in_progress(self, step: Instruction) -> bool:
        """Return whether an instruction is being carried out. `decide` repeats each instruction until it is done."""
        match step:
            case Stop(run_id, token):
                attempt = self._running.get((run_id, token))
                return attempt is not None and attempt.ending
            case StartPrepared(run_id, token):
                return (run_id, token) not in self._held
            case _:
                return False

    def _start(self, name: str, start: AttemptRows) -> None:
        run, token, definition = start.run, start.attempt.token, start.definition
        assert isinstance(definition.task, ClassTask), "a LocalCluster has only job classes"
        if problem := inputs_of(self.state, run, definition).problem or problem_of_env(definition):
            failed = AttemptFinished(run.id, token, AttemptState.FAILED, self._clock.wall_ms(), retry_after_ms=NO_RETRY)
            self._apply(replace_row(failed, reason=f"cannot start: {problem}"))
            return
        attempt = LocalAttempt(
            self._classes[definition.task.target],
            facts_of(self.state, start, name, self.now),
            definition.timeout_ms,
            self,
            self._on_checkpoint,
            self._on_attempt_end,
        )
        self._running[run.id, token] = attempt
        attempt.start(self._loop)
        self._do(AttemptStarted(run.id, token, self._clock.wall_ms(), is_running=True))

    def _report_not_started(self, run_id: str, token: int, reason: str) -> None:
        now_ms = self._clock.wall_ms()
        self._apply(AttemptFinished(run_id, token, AttemptState.CANCELLED, now_ms, reason=reason))

    def _on_attempt_end(self, attempt: LocalAttempt, end: AttemptEnd) -> None:
        run_id, token = attempt.run_id, attempt.facts.token
        del self._running[run_id, token]
        self._errors[run_id] = end.error
        code, run = int(end.outcome is not AttemptState.SUCCEEDED), self.state.runs.get(run_id)
        if isinstance(end.error, SystemExit):
            code = end.error.code if isinstance(end.error.code, int) else 1
            if run is not None and run.definition is not None and code in run.definition.exit_codes.success:
                end, self._errors[run_id] = AttemptEnd(AttemptState.SUCCEEDED), None
        now_ms = self._clock.wall_ms()
        finished = AttemptFinished(
            run_id, token, end.outcome, now_ms, code, end.reason, result=end.result, retry_after_ms=end.retry_after_ms
        )
        self._apply(replace_row(finished, result_dropped=end.result_dropped))
        self._wake.set()

    def _on_checkpoint(self, attempt: LocalAttempt) -> None:
        if self._checkpoints_until_crash:
            self._checkpoints_until_crash -= 1
            if not self._checkpoints_until_crash:
                self._crash(attempt.node)

    def _crash(self, name: str) -> None:
        for attempt in self._running.values():
            if attempt.node == name:
                attempt.end(AttemptState.LOST, "its node crashed")
        self._do(ExpireSession(name, self._sessions[name]))
        self._open_session(name)
        self._wake.set()

    # Methods that read and change the state.

    def _request(self, name: str, params: dict[str, object]) -> str:
        """Create a run as `peercron job run` does, and return its id."""
        given = _texts(params)
        if problem := flaw_of_request(self.state, _key(name), given):
            raise ConfigError([Problem(*split_flaw(problem))])
        return str(self._do(RunJob(_key(name), given)).value)

    def _open_session(self, name: str) -> None:
        self._sessions[name] += 1
        info = MemberInfo(name, name, f"{name}:7400", f"http://{name}:8400", role=Role.VOTER, level=LEVEL)
        self._do(OpenSession(info, self._sessions[name]))

    def _add_job(self, kind: type[Job]) -> dict[str, Any]:
        """Add a job and the pool that it declares. Returns its table."""
        is_named = registry.is_registered(kind)
        target = registry.target_of(kind) if is_named else f"{kind.__module__}:{kind.__name__}"
        if kind.__module__ == "__main__" and not all(map(str.isidentifier, target.partition(":")[0].split("."))):
            target = f"__main__:{target.partition(':')[2]}"  # no `import` can name a script such as 01-check.py
        table = job_keys(kind) | {"class": target}
        plain, pool = split_pool(table)
        spec = read_job(plain)
        if self._classes.setdefault(target, kind) is not kind:
            raise ValueError(f"two jobs are called {kind.__name__}: give one of them another name")
        present = self.state.jobs.get(self.state.job_uids.get(spec.key, ""))
        if present is not None and (other := getattr(present.definition.task, "target", target)) != target:
            raise ValueError(f"{other} and {target} are both the job {spec.key}: give one of them another name")
        self._do(PutJob(replace(spec.definition, workers=()), paused=spec.paused))
        stored, names = self.state.jobs[self.state.job_uids[spec.key]], tuple(class_loader.parameters_of(kind))
        if names != stored.parameters:
            self._do(ApplyJobs((stored.definition,), parameters=((spec.key, names),)))
        if pool is not None and pool.name not in self.state.pools:
            self._do(SetPool(pool.name, pool.size, rate=pool.rate))
        return table

    def do(self, command: Command) -> Done:
        """Apply a command that comes from a job or a test. Raises Refused if the cluster refuses it."""
        if (problem := oversize(command)) is not None:
            raise RefusedError(*problem)
        done = self._do(command)
        self._wake.set()
        return done

    async def changed(self) -> None:
        """Wait until the next command is applied."""
        await self._changed.wait()

    def _do(self, command: Command) -> Done:
        verdict = self._apply(command)
        if isinstance(verdict, Refused):
            raise RefusedError(verdict.code.value, words(verdict.detail), verdict.index)
        return verdict

    def _apply(self, command: Command) -> Verdict:
        verdict = apply(self.state, command, self._clock.wall_ms())
        self._changed.set()
        self._changed = asyncio.Event()
        return verdict

    def _has_ended(self, run_id: str) -> bool:
        run = self.state.runs.get(run_id)
        return run is None or run.state not in LIVE_RUN_STATES

    def _outcome(self, run_id: str) -> Outcome:
        return outcome_of(self.state, run_id, self._errors.get(run_id))


class _Leases:
    """Expires leases. In a real cluster, the leader does this."""

    def __init__(self) -> None:
        #: Lease -> when it expires.
        self._ends_ms: dict[int, int] = {}

    def expired(self, state: ClusterState, now_ms: int) -> list[Command]:
        """Return a command for each lease that has expired."""
        self._ends_ms = {id_: self._ends_ms.get(id_, now_ms + row.ttl_ms) for id_, row in state.leases.items()}
        return [ExpireLease(id_) for id_, at_ms in self._ends_ms.items() if at_ms <= now_ms]

    def ends_ms(self) -> Iterable[int]:
        return self._ends_ms.values()


def _classes_of(job: object) -> list[type[Job]]:
    """Return the job class of a job, or those of a module. Raises ImportError if a module of a package is broken."""
    if isinstance(job, str):
        registry.cover([job])
        module = class_loader.import_user_module(job)
        if failed := import_parts(module):
            raise ImportError("; ".join(f"cannot import {name}: {why}" for name, why in failed.items()))
        return class_loader.job_classes(module)
    if isinstance(kind := registry.unwrapped(job), type) and issubclass(kind, Job):
        return [kind]
    raise TypeError(f"{job!r} is not a job: pass a decorated function, a subclass of Job, or the name of a module")


def _texts(params: Mapping[str, object]) -> Params:
    return tuple([(name, to_param(value)) for name, value in params.items()])


def _key(name: str) -> str:
    """Return the key of a job or queue. A name without a namespace is in "default"."""
    return name if "/" in name else f"default/{name}"
