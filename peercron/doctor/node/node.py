"""Findings of `peercron doctor` about this node alone: its clock, event loop, settings and readiness."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from peercron.alerts import sendmail_socket
from peercron.alerts.mail import sendmail_program
from peercron.core.histogram import Histogram
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.doctor.cluster.namespaces import of_workers_beside_member
from peercron.doctor.node.bytecode import bytecode_findings
from peercron.doctor.node.host import backup_findings, clock_findings, disk_findings, import_findings
from peercron.doctor.node.logged_warnings import RECENT_MS, logged_findings, still_open
from peercron.node.history.damage import aside_path
from peercron.node.injected_dependencies import HISTORY
from peercron.node.port import HistoryPort, NodePort
from peercron.system.host.file_status import exists
from peercron.system.host.job_users import install_command, is_named
from peercron.system.host.machine import own_account
from peercron.system.service_steps import SEE_DATA_DIR, SEE_LOG, Action, ServiceStep, advised, change_setting
from peercron.system.telemetry.counters import Counters
from peercron.system.telemetry.recent_warnings import PROBLEMS, LoggedProblem
from peercron.units import counted, format_instant
from peercron.views.findings import Finding, critical, note, warning

#: The disk is slow if more than SLOW_SHARE of the writes to the Raft log take longer than SLOW_S. The event loop is
#: slow if more than SLOW_SHARE of its timers are late by more than SLOW_S.
SLOW_S: Final = 0.1
SLOW_SHARE: Final = 0.01
#: A disk or an event loop is reported as slow only if there are at least this many measurements.
MEASUREMENTS_MIN: Final = 100
#: The doctor reports a leader whose planned work is overdue by more than this.
OVERDUE_MS_MAX: Final = 10_000
#: A finding names at most this many users or mail channels.
USERS_NAMED: Final = 5
#: Checks of /readyz that get no finding `node_not_ready`, because other findings report the same problem.
REPORTED_ELSEWHERE: Final = ("leader", "clock")
_SEE_LOG: Final = advised("see the log of the node", SEE_LOG)

#: How long a lost file is mentioned if other nodes had all of its runs.
REPAIRED_MS: Final = 86_400_000

#: A turn of this length is a warning, because it can cost the node its session. A shorter one is a note.
WARNING_MS: Final = 1_000
#: The field `spent` of a long turn -> what the node did, and the advice.
_MEANINGS: Final = {
    "computing": (
        "it computed",
        advised(
            "send heavy requests to another node, and report the line `long_turn` of a log with --log-level debug",
            change_setting("--log-level", "debug"),
        ),
    ),
    "waiting_for_cpu": ("it waited for a processor", "check what else runs on the host, and the node's CPU limit"),
    "waiting": (
        "it waited",
        advised("check the disk of --data-dir, and whether the host swaps or was paused", SEE_DATA_DIR),
    ),
}


def node_findings(node: NodePort, now_ms: int) -> Iterator[Finding]:
    """Yield all findings about this node, except those about its certificate. `now_ms`: wall clock, UTC."""
    where, gauges = f"node {node.name}", node.gauges()
    for check, passed, detail in node.ready():
        # Without a leader, no node can keep its session. Then only the missing leader is reported.
        # The findings on the cluster name a leader that does not plan, and a session that is refused.
        is_refused = check == "session" and "session_refused" in node.status()["note_codes"]
        is_expected = check == "planning" or is_refused or (check == "session" and node.leader() is None)
        if not passed and check not in REPORTED_ELSEWHERE and not is_expected:
            yield critical("node_not_ready", where, f"not ready: {check}: {detail}", _SEE_LOG)
    yield from clock_findings(where, gauges)
    yield from disk_findings(where, node.settings.data_dir, gauges.log_room)
    yield from history_findings(where, node.history, node.settings.data_dir, now_ms)
    yield from backup_findings(where, node.counters)
    yield from import_findings(where, node.counters)
    yield from _speed(where, node.counters)
    if gauges.leads and gauges.due_ms is not None and now_ms - gauges.due_ms > OVERDUE_MS_MAX:
        what = f"the leader is {(now_ms - gauges.due_ms) // 1_000} s late with planned work"
        advice = "check its CPU load and its disk, or move leadership: peercron member transfer"
        yield critical("planner_overdue", where, what, advice)
    yield from _settings(where, node)
    yield from bytecode_findings(where)
    yield from _users_of_jobs(where, node)
    yield from of_workers_beside_member(node.state, where, own_account())
    yield from _mail(where, node)
    yield from long_turn_findings(where, PROBLEMS.all(), now_ms)
    absent = [row["name"] for row in node.status()["members"] if row["state"] == "unreachable"]
    logged = still_open(
        PROBLEMS.all(), has_leader=node.leader() is not None, absent=absent, uses_tls=node.settings.uses_tls
    )
    yield from logged_findings(where, logged, now_ms)


def _settings(where: str, node: NodePort) -> Iterator[Finding]:
    settings = node.settings
    for warned in settings.warnings:
        advice = advised("change the start options of the node", ServiceStep(Action.CHANGE_SETTING))
        yield warning("insecure", where, warned, advice)
    if settings.durability == "memory":
        what = "--durability memory: a power failure may lose acknowledged writes"
        advice = advised("start the node without --durability memory", change_setting("--durability", ""))
        yield warning("not_durable", where, what, advice)


def _may_run_on(node: NodePort, definition: Definition) -> bool:
    return not definition.workers and (not definition.nodes or node.name in definition.nodes)


def _users_of_jobs(where: str, node: NodePort) -> Iterator[Finding]:
    """Report jobs that would fail here because they set a `user` that this node may not take."""
    status = node.status()
    runs_as, allowed = status.get("runs_as", "root"), status.get("job_users", [])
    if runs_as == "root":
        return
    users = [
        task.user
        for definition in (job.definition for job in tuple(node.state.jobs.values()))
        if isinstance(task := definition.task, CommandTask) and task.user and _may_run_on(node, definition)
    ]
    refused = {user for user in set(users) if not is_named(user, [runs_as, *allowed])}
    if users := [user for user in users if user in refused]:
        names = sorted(refused)
        named = ", ".join(names[:USERS_NAMED]) + ", …" * (len(names) > USERS_NAMED)
        what = f"the node runs as {runs_as}, so it cannot run {counted(len(users), 'job')} with `user` {named}"
        advice = f"on its host: {install_command([*allowed, *names])}; or give these jobs no `user`"
        yield warning("other_users", where, what, advice)


def _mail(where: str, node: NodePort) -> Iterator[Finding]:
    """Report jobs and channels that need mail, if this node has neither --smtp nor a sendmail program."""
    if sendmail_socket.is_client_unmounted():
        what = "an upgrade has replaced sendmail, so jobs that call it themselves cannot send mail from their sandbox"
        yield warning("sendmail_replaced", where, what, "sudo systemctl restart peercron; the runs go on")
    if node.settings.smtp or sendmail_program() is not None:
        return
    definitions = [job.definition for job in tuple(node.state.jobs.values()) if job.definition.mailto]
    jobs = sum(_may_run_on(node, definition) for definition in definitions)
    users = [counted(jobs, "job")] if jobs else []
    users += [f"channel {name}" for name, each in node.state.channels.items() if each.kind is ChannelKind.MAIL]
    if users:
        named = ", ".join(users[:USERS_NAMED]) + ", …" * (len(users) > USERS_NAMED)
        what = f"this host has no sendmail program, so the node cannot send mail for: {named}"
        advice = "install sendmail, or start the node with --smtp HOST:PORT"
        yield warning("no_sendmail", where, what, advised(advice, change_setting("--smtp", "HOST:PORT")))


def _speed(where: str, counters: Counters) -> Iterator[Finding]:
    if (share := _slow_share(counters.flush_s)) > SLOW_SHARE:
        what = f"{share:.1%} of the writes to the log took longer than {SLOW_S * 1000:.0f} ms"
        yield warning("log_disk_slow", where, what, "use a faster disk for the data directory, or a separate one")
    if (share := _slow_share(counters.lag_s)) > SLOW_SHARE:
        what = f"{share:.1%} of the event loop's timers were more than {SLOW_S * 1000:.0f} ms late"
        yield warning("loop_late", where, what, "the node lacks CPU time: check what else runs on the host")
    if failed := counters.snapshots["failed"]:
        yield note("snapshot_failed", where, f"{counted(failed, 'snapshot')} could not be written", _SEE_LOG)


def _slow_share(measured: Histogram) -> float:
    """Return the share of measurements above SLOW_S, or 0 if there are too few."""
    if measured.count < MEASUREMENTS_MIN:
        return 0.0
    return sum(measured.counts[measured.bounds.index(SLOW_S) + 1 :]) / measured.count


def history_findings(where: str, history: HistoryPort, data_dir: Path, now_ms: int) -> Iterator[Finding]:
    """Yield a finding if the history is not written, is not complete, or was lost lately."""
    if history.problem:
        advice = "check the disk of --data-dir; as soon as it works again, the node adds the missing runs by itself"
        yield warning(
            "history_not_written",
            where,
            f"the history is not written: {history.problem}",
            advised(advice, SEE_DATA_DIR),
        )
    loss, gaps = history.loss, history.gaps
    cause = f"the history file {loss.why} at {_second(loss.at_ms)}; " if loss is not None else ""
    whole_from = _second(max((gap.through_ms + 999 for gap in gaps), default=0))
    lacks_runs = not all(gap.final for gap in gaps)
    if history.copy_problem and (lacks_runs or not all(gap.final for gap in history.audit_gaps)):
        what = f"{cause}runs or audit entries may be missing, and the node cannot copy them from other members"
        yield (note if loss is None else warning)("history_incomplete", where, what, history.copy_problem)
    elif lacks_runs:
        what = f"{cause}runs before {whole_from} may be missing until the node has copied them from another node"
        advice = "wait; if this stays, check that all members are online and reach each other's HTTP ports"
        yield (note if loss is None else warning)("history_incomplete", where, what, advice)
    elif loss is not None and (gaps or now_ms - loss.at_ms < REPAIRED_MS):
        aside = aside_path(data_dir / HISTORY)
        advice = "check the disk, and programs that clean up --data-dir"
        advice += f"; the damaged file is {aside}, and may be deleted" * exists(aside)
        advice = advised(advice, SEE_DATA_DIR)
        if gaps:
            what = f"{cause}no other node has all earlier runs, so the history is known from {whole_from} on"
            yield note("history_lost", where, what, advice)
        else:
            yield note("history_repaired", where, f"{cause}the history is complete again", advice)


def _second(at_ms: int) -> str:
    return format_instant(at_ms - at_ms % 1_000)


def long_turn_findings(where: str, problems: Iterable[LoggedProblem], now_ms: int) -> Iterator[Finding]:
    """Yield a finding about the longest recent turn of each kind. `now_ms`: wall clock."""
    recent = [each for each in problems if each.event == "long_turn" and now_ms - each.last_ms <= RECENT_MS]
    for spent, (doing, advice) in _MEANINGS.items():
        turns = [each.fields for each in recent if each.fields["spent"] == spent]
        if not turns:
            continue
        longest = max(turns, key=lambda fields: fields["took_ms"])
        place = f" in {longest['cause']}, at {longest['at']}" if longest["at"] else ""
        what = f"the event loop stood still for {longest['took_ms']} ms: {doing}{place}"
        severity = warning if longest["took_ms"] >= WARNING_MS else note
        yield severity("long_turn", where, what, advice)
