"""A worker in this process: builds its parts, and starts and stops them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from peercron.client.pins import given_url, pin_in
from peercron.core.commands.members import ExpireSession, SetProcesses, StopSession
from peercron.core.feature_level import LEVEL
from peercron.core.limits import WORKERS_MAX
from peercron.core.model.members import MemberInfo
from peercron.core.model.task_kinds import Task
from peercron.core.model.workers import FaultKind
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.errors import ConfigError, PeercronError, Problem, ProposalError, Refused
from peercron.execution.interfaces import AttemptResult
from peercron.execution.probes.schedule import ProberProtocol, target
from peercron.execution.reconciler.health_reports import Duty, HealthReports
from peercron.execution.reconciler.process_count import REPORT_TIMEOUT_S, keep_count_reported
from peercron.execution.reconciler.reconciler import Reconciler
from peercron.execution.stop_wait import wait_for_runs
from peercron.execution.supervisor import application_of, jobs_at_stop, stop_wait_s
from peercron.formats.wire import worker_messages as wire
from peercron.formats.wire.worker_messages import Checks
from peercron.system.background_tasks import Tasks, failures_to
from peercron.system.config.worker_settings import WorkerSettings
from peercron.system.host.machine import own_account
from peercron.version import __version__
from peercron.worker.connections import ConnectFailed, Connector
from peercron.worker.host_faults import HostFaults
from peercron.worker.identity import IdentityFile
from peercron.worker.injected_dependencies import WorkerDependencies
from peercron.worker.outputs import output_files
from peercron.worker.outputs.output_deliveries import OutputDeliveries
from peercron.worker.outputs.output_files import OutputLimits
from peercron.worker.received_assignments import ReceivedAssignments
from peercron.worker.reports import Reports
from peercron.worker.session import ForOwner, WorkerSession
from peercron.worker.voter_search import VoterAddresses

log = logging.getLogger(__name__)

#: How often a worker with attempts checks whether one needs a report or a larger `lost_after`. An idle one does not.
CHECK_EVERY_S: Final = 0.25
#: How often a stopping worker checks whether it can take its next step.
POLL_S: Final = 0.05
#: How long a stopping worker waits until its session is marked. After that, it goes on and repeats the request.
MARK_S: Final = 1.0
#: The longest time between TERM and KILL for the attempts of a stopping worker, and how much longer it waits for them.
GRACE_S: Final = 5.0
KILL_WAIT_S: Final = 5.0
#: Timeout for the last reports, for the outputs, and for the end of the session. It allows for a change of the voter.
LEAVE_S: Final = 5.0

NEEDS_TOKEN: Final = (
    "required until this worker has joined its cluster; create a token with "
    "`peercron token create NAME --scope worker --group GROUP --out FILE`"
)


#: The worker tries for LAST_REPORT_S, and waits LAST_ASK_S for each voter.
LAST_REPORT_S, LAST_ASK_S, LAST_PAUSE_S = 8.0, 3.0, 0.2

#: About the time in which the voters grant one shard and send it to its worker.
DELAY_PER_SHARD_S: Final = 0.0003


class WorkerHealth:
    """The `HealthSource` of a worker. That protocol documents the methods."""

    def __init__(self, worker_id: str, reports: Reports, prober: ProberProtocol) -> None:
        self._id = worker_id
        self.reports = HealthReports(worker_id, self, reports.submit, prober)
        self._session: int | None = None
        self._known: dict[tuple[str, str], bool | None] = {}
        self._tasks: dict[str, Task] = {}

    def replace_all(self, message: Checks, session: int) -> None:
        checks, self._session = message.checks, session
        self._known = {(each.job_uid, each.check.name): each.well for each in checks}
        self._tasks = {each.job_uid: each.task for each in checks if each.task is not None}
        self.reports.keep(
            Duty(each.job_uid, each.check.name, self._id, target(each.check, "", settles=each.awaits_file))
            for each in checks
        )

    def end_session(self) -> None:
        """Report nothing until the next list. The probes go on, so the next session gets their verdicts at once."""
        self._session = None

    async def close(self) -> None:
        await self.reports.close()

    def open_session(self) -> int | None:
        return self._session

    def known(self, duty: Duty) -> bool | None:
        return self._known.get((duty.job_uid, duty.name))

    def task_of(self, job_uid: str) -> Task | None:
        return self._tasks.get(job_uid)


class Worker:
    """A worker. Call `start`, wait for your own signal or for `ended`, and call `stop`.

    The worker is also the owner of its session (`worker.session.SessionOwner`).

    Args:
        settings: the worker's settings.
        dependencies: clock, disk, network and processes. Default: those of this machine.

    Raises:
        ConfigError: a worker that has not joined a cluster has no token, or an address has no TLS despite a pin.
        DataDirError: the data directory cannot be used.
        TooOld: a newer version wrote the data directory.
    """

    def __init__(self, settings: WorkerSettings, dependencies: WorkerDependencies | None = None) -> None:
        dependencies = dependencies or WorkerDependencies(settings)
        self.settings, clock = settings, dependencies.clock
        self._data_dir = dependencies.data_dir()
        try:
            self._file = IdentityFile(self._data_dir, settings.name, dependencies.random_hex)
            self._check_token()
            self.authorities = dependencies.authorities
            if settings.cacert is None:
                self.authorities.load(self._data_dir)
            self._file.next_session()
            self.supervisor = dependencies.executor(self._data_dir.path, self._attempt_started, self._attempt_finished)
        except BaseException:
            self._data_dir.close()
            raise
        self.id = self._file.identity.id
        self._info = self._describe()
        self._connector = dependencies.connector()
        self._addresses = VoterAddresses(settings.addresses, dependencies.rng, insecure=settings.insecure)
        self.session = WorkerSession(self, self._file, self._connector, self._addresses, clock, dependencies.rng)
        self._assignments = ReceivedAssignments(clock, self._attempt_launching)
        self._output_limits = OutputLimits(self._data_dir.path)
        self._deliveries = OutputDeliveries(
            settings, self._data_dir.path, self.supervisor, self.session, self._assignments.has_ended, dependencies.rng
        )
        self._clock, self._health = clock, WorkerHealth(self.id, self.session.reports, dependencies.prober())
        #: Why the last import has left out Python jobs. Empty: it has not.
        self.import_problem = ""
        self._faults = self._watch_host(dependencies)
        self._reads: asyncio.Queue[wire.ReadOutput] = asyncio.Queue(output_files.READS_MAX)
        self._reconciler = Reconciler(
            node_id=self.id,
            source=self._assignments,
            clock=clock,
            submit=self.session.reports.submit,
            supervisor=self.supervisor,
            lost_after_max_ms=settings.lost_after_max_ms,
        )
        self._reconciler.wait_for_files(self._health.reports)
        #: Set when the worker has its first lease.
        self.ready = asyncio.Event()
        #: Set when the worker needs no further session. If `stop` is not the cause, `error` says why it must stop.
        self.ended = asyncio.Event()
        self.error: PeercronError | None = None
        #: Set this to end the wait of `stop` for the running attempts.
        self.hurry = asyncio.Event()
        self._tasks = Tasks()
        self._check: asyncio.Handle | None = None
        self._is_check_due = self._is_closed = False

    def _check_token(self) -> None:
        has_joined = bool(self._file.identity.cluster)
        try:
            pin = pin_in(token := self.settings.read_token())
        except ConfigError:
            if has_joined:
                return
            raise
        if not (has_joined or token):
            raise ConfigError([Problem("--token-file", NEEDS_TOKEN)])
        for url in self.settings.addresses:
            given_url(url, pin)

    async def start(self) -> None:
        """Wait until each attempt of earlier starts is adopted or dead, then connect in the background.

        Raises the errors of `Supervisor.start`. The worker is closed then.
        """
        with failures_to(self._faults.task_died):
            await self._start()

    async def _start(self) -> None:
        try:
            await self.supervisor.start()
        except BaseException:
            self._data_dir.close()
            raise
        self._reconciler.inherit()
        self._deliveries.load()
        self._output_limits.load()
        loops = (self._keep_session, self._answer_reads, self._remove_old_outputs, *self._deliveries.loops)
        for loop in (*loops, self._faults.run):
            self._tasks.start(loop())
        if application := application_of(self.supervisor):
            count = keep_count_reported(application.processes, self.id, self._open_session, self.session.reports.submit)
            self._tasks.start(count)
        elif self.settings.imports:
            self._tasks.start(self.import_modules())

    async def import_modules(self, *, again: bool = False) -> None:
        """Import the modules of --import for later attempts, and report their problems. A worker defines no jobs."""
        found = await self.supervisor.scan(renew_class_processes=again)
        self.import_problem = "; ".join(f"{each.module}: {each.problem}" for each in found if each.document is None)
        for each in found:
            if each.document is None:
                more = {"traceback": each.traceback} if each.traceback else {}
                log.error("import_failed", extra={"module_name": each.module, "reason": each.problem} | more)
            elif again:
                log.info("module_reloaded", extra={"module_name": each.module})
        if again and (session := self._open_session()):
            with suppress(ProposalError):  # the cluster then keeps its note of the classes that this worker lacked
                await self.session.reports.submit(SetProcesses(self.id, session, 1), REPORT_TIMEOUT_S)

    async def stop(self, *, restart: bool = False) -> None:
        """Take no new runs, wait for the attempts, end them and the session, and close all.

        `restart`: leave the attempts that have a `lost_after` to the guardian, for the next process of this worker.
        """
        restart = restart and self.error is None and not self.settings.ephemeral
        self._reconciler.stopping = True
        if application := application_of(self.supervisor):
            application.processes.close()
        self._tasks.start(self._keep_marked())
        await self._wait(lambda: self._assignments.is_stopping or not self.session.may_be_open, MARK_S)
        if restart:
            await self._reconciler.prepare_restart()
        await wait_for_runs(
            lambda: (
                () if self.hurry.is_set() or self.ended.is_set() else jobs_at_stop(self.supervisor, restart=restart)
            ),
            stop_wait_s(self.supervisor, self.settings.stop_wait_ms),
        )
        try:
            async with asyncio.timeout(GRACE_S + KILL_WAIT_S):
                await (self.supervisor.detach if restart else self.supervisor.close)(GRACE_S)
        except TimeoutError:
            log.exception("attempts_not_ended")  # the session must expire, so that their runs move only after the lease
        else:
            await self._leave()
        await self._close()

    # `WorkerSession` calls these methods. The protocol `SessionOwner` describes them.

    def hello(self, state_index: int) -> wire.Hello:
        own = self._file.identity
        held = self._reconciler.held
        return wire.Hello(self._info, own.key, own.session, state_index, own.cluster, held, self.settings.ephemeral)

    def lease_extended(self, stop_at_s: float, kill_at_s: float, renew_s: float) -> None:
        self.supervisor.set_lease(stop_at_s, kill_at_s)
        self._reconciler.extend_lease(stop_at_s, renew_s)
        self.ready.set()
        if self._assignments:
            self._check_soon()

    def received(self, message: ForOwner) -> None:
        match message:
            case wire.Assigned():
                self._assignments.replace_all(message)
                self._deliveries.assignments_changed()
                self._check_soon()
            case wire.Spec():
                self._assignments.add_spec(message, self.supervisor.running)
                self._check_soon()
            case wire.Checks():
                self._health.replace_all(message, self._file.identity.session)
            case wire.ClusterTime():
                self._faults.time_received(message)
            case wire.ReadOutput():
                with suppress(asyncio.QueueFull):
                    self._reads.put_nowait(message)

    async def session_lost(self) -> None:
        self._assignments.end_session()
        self._health.end_session()
        if not self.session.is_last:
            await self.supervisor.end_unextended("this worker's session has ended")

    # The supervisor calls these methods.

    def _attempt_started(self, run_id: str, token: int, started_ms: int) -> None:
        spec = self.supervisor.running.get((run_id, token))
        longer_s = start_report_delay_s(spec) if spec is not None else 0.0
        self._reconciler.started(run_id, token, started_ms, longer_s=longer_s)

    def _attempt_finished(self, result: AttemptResult) -> None:
        self._reconciler.finished(result)
        self._deliveries.finished(result)

    def _attempt_launching(self, message: wire.Spec) -> None:
        self._deliveries.launching(message)
        self._output_limits.launching(message)

    def _open_session(self) -> int:
        return 0 if self._assignments.newest is None else self._file.identity.session

    async def _answer_reads(self) -> None:
        while True:
            request = await self._reads.get()
            self.session.send(await output_files.read_piece(self.supervisor, self._data_dir.path / "output", request))

    async def _remove_old_outputs(self) -> None:
        folder = self._data_dir.path / "output"
        await output_files.keep_removing(
            folder, self.settings, self.supervisor, self._clock, self._output_limits, self._deliveries.unsent
        )

    def _watch_host(self, dependencies: WorkerDependencies) -> HostFaults:
        def disk() -> str:
            unsent = self._deliveries.unsent
            cause = dependencies.disk_fault(self._data_dir.path, tries_writing=unsent.has_write_failed)
            unsent.has_write_failed &= bool(cause)
            return cause

        probes = {FaultKind.DISK: disk, FaultKind.MAIL: self._deliveries.mail_fault}
        return HostFaults(self.session, self._clock, probes | {FaultKind.IMPORTS: lambda: self.import_problem})

    def _describe(self) -> MemberInfo:
        settings = self.settings
        return MemberInfo(
            self.id,
            settings.name,
            address="",
            http="",
            dc=settings.dc,
            tags=settings.tags,
            version=__version__,
            level=LEVEL,
            runs_max=settings.runs_max,
            place=self._data_dir.place(),
            # After a reboot, an ephemeral worker has another id. So the cluster must not count on its return.
            machine="" if settings.ephemeral else self._data_dir.machine(),
            account=own_account(),
            lost_after_max_ms=settings.lost_after_max_ms,
        )

    async def _keep_session(self) -> None:
        try:
            await self.session.run()
        except PeercronError as error:
            self.error = error
        except Exception as error:
            log.critical("task_failed", exc_info=True)
            self.error = PeercronError(f"internal error: {error!r}")
        finally:
            self.ended.set()

    def _check_soon(self) -> None:
        """Reconcile once for all messages of this turn of the event loop."""
        if not self._is_check_due and not self._is_closed:
            if self._check is not None:
                self._check.cancel()
            self._is_check_due, self._check = True, asyncio.get_running_loop().call_soon(self._reconcile)

    def _reconcile(self) -> None:
        self._is_check_due, self._check = False, None
        urls = self._addresses.for_runs(self.session.url)
        self._assignments.variables = {"PEERCRON_URL": urls[0], "PEERCRON_ADDR": ",".join(urls)}
        self._assignments.keeps_pins = bool(self.authorities.pin)
        self._reconciler.after_turn(self._file.identity.session, always=True)
        if self._assignments or self._reconciler.held:
            self._check = asyncio.get_running_loop().call_later(CHECK_EVERY_S, self._reconcile)

    async def _keep_marked(self) -> None:
        """Mark the session as stopping, and each later one too."""
        while True:
            if self._assignments.newest is not None and not self._assignments.is_stopping:
                with suppress(ProposalError):
                    await self.session.reports.submit(StopSession(self.id, self._file.identity.session), LEAVE_S)
            await asyncio.sleep(POLL_S)

    async def _wait(self, is_done: Callable[[], bool], seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not is_done() and not self.ended.is_set():  # noqa: ASYNC110 - these conditions have no event
                    await asyncio.sleep(POLL_S)

    async def _leave(self) -> None:
        """Tell the cluster that the attempts and the session are over, so that it need not await their expiry."""
        await self._end_session()
        if isinstance(self.error, Refused) and self.error.code == wire.REMOVED:
            self.session.is_last = True
            hello = replace(self.hello(0), ended=tuple(self._reconciler.unreported))
            urls = list(filter(None, self._addresses.for_runs(self.session.url)))
            await send_last_report(hello, urls, self._connector)

    async def _end_session(self) -> None:
        """Deliver the last reports and outputs, and end the session."""
        if not self.ended.is_set() and self.session.may_be_open:
            await self._reconciler.settle(LEAVE_S)
        await self._wait(self._deliveries.is_settled, LEAVE_S)
        if self.ended.is_set() or not self.session.may_be_open:
            return
        self.session.is_last = True
        command = ExpireSession(self.id, self._file.identity.session)
        try:
            async with asyncio.timeout(LEAVE_S):
                while not self.ended.is_set():
                    with suppress(ProposalError):
                        await self.session.reports.submit(command, LEAVE_S)
                        return
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            log.info("session_not_ended", extra={"reason": self.session.problem or "the cluster gave no verdict"})

    async def _close(self) -> None:
        self._is_closed = True
        if self._check is not None:
            self._check.cancel()
        self._reconciler.close()
        await self._tasks.close()
        await self._health.close()
        await self._connector.close()
        self._data_dir.close()


async def send_last_report(hello: wire.Hello, urls: Sequence[str], connector: Connector) -> None:
    """Send a `Hello` with `ended` until a voter confirms the removal. Failures are only logged."""
    with suppress(TimeoutError):
        async with asyncio.timeout(LAST_REPORT_S):
            while True:
                for url in urls:
                    with suppress(TimeoutError, ConnectFailed, wire.MalformedMessage):
                        if await asyncio.wait_for(_is_taken(hello, url, connector), LAST_ASK_S):
                            return
                await asyncio.sleep(LAST_PAUSE_S)
    log.warning("ends_not_reported", extra={"attempts": len(hello.ended or ()), "reason": "no voter has taken them"})


async def _is_taken(hello: wire.Hello, url: str, connector: Connector) -> bool:
    connection = await connector.connect(url)
    try:
        connection.send(wire.pack(hello))
        data = await connection.receive()
    finally:
        connection.close()
    answer = None if data is None else wire.unpack_from_voter(data)
    return isinstance(answer, wire.Rejected) and not answer.retry and answer.code != wire.OTHER_CLUSTER


def start_report_delay_s(spec: AttemptSpec) -> float:
    """Return how much longer than usual the report of this attempt's start waits. It is less than a second."""
    shards = spec.env.get("PEERCRON_SHARD_COUNT", "")
    return min(int(shards), WORKERS_MAX) * DELAY_PER_SHARD_S if shards.isdecimal() else 0.0
