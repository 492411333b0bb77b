"""Metrics of one node, and the list of all metrics that a node exposes.

Each node has its own values for its log, event loop, clock and HTTP. Metrics of the cluster (jobs, runs, queues, locks)
describe the whole cluster on every node, so take the maximum over the nodes, not the sum. All counters start at 0 when
the process starts.

The number of series is bounded. At most COUNTED_JOBS_MAX jobs and QUEUES_SHOWN_MAX queues have series of their own. The
others are summed as "other" in the namespace "", or left out. The labels `member` and `peer` have at most MEMBERS_MAX
values. The label for a job is `job_name`, because Prometheus sets the label `job` itself.
"""

from __future__ import annotations

import platform
import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from prometheus_client.core import Metric

from peercron.core.cluster_state import ClusterState
from peercron.core.model.event_statistics import Statistics
from peercron.core.queries.attempts.uncertain_attempts import all_disconnected
from peercron.formats.api.cluster import Status
from peercron.metrics.cluster import cluster_metrics
from peercron.metrics.families import MS_PER_S, by_one_label, counter, counters, gauge, gauges, histogram
from peercron.node.port import NodePort
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.telemetry.counters import LOG_DROPS, Counters, Gauges
from peercron.version import __version__


def all_metrics(node: NodePort, now_ms: int, certificates: NodeCertificates | None = None) -> list[Metric]:
    """Return the current metrics of the node and of the cluster.

    `now_ms`: wall clock, UTC. `certificates`: None if the node uses no TLS.
    """
    state, current, status = node.state, node.gauges(), node.status()
    return [
        *_node(node, status),
        *_certificate(certificates, now_ms),
        *_consensus(node, current, status, now_ms),
        *_counters(node.counters),
        *_backups(node.counters, now_ms),
        *_log_drops(),
        *_clock(current),
        *_members(state, status, leads=current.leads),
        *cluster_metrics(state, state.statistics or Statistics(), now_ms),
    ]


def _node(node: NodePort, status: Status) -> Iterator[Metric]:
    build = (__version__, platform.python_version(), node.name, status["cluster"])
    labels = ("version", "python", "node", "cluster")
    yield gauges("peercron_build_info", "Versions and names, as labels. The value is always 1.", labels, {build: 1})
    yield gauge("peercron_level", "Feature level that all members support and use.", node.state.level)
    free_bytes = _free_bytes(node.settings.data_dir)
    yield gauge("peercron_data_dir_free_bytes", "Free space on the disk of the data directory.", free_bytes)
    checks = {name: float(passed) for name, passed, _ in node.ready()}
    yield gauges("peercron_ready", "Each /readyz check: 1 if it passes, else 0.", ("check",), by_one_label(checks))


def _certificate(certificates: NodeCertificates | None, now_ms: int) -> Iterator[Metric]:
    yield gauge(
        "peercron_certificate_remaining_seconds",
        "Time until one of the certificates in this node's TLS chain expires. Without TLS there is no sample.",
        (certificates.current.expires_first.not_after_ms - now_ms) / MS_PER_S if certificates is not None else None,
    )
    yield gauge(
        "peercron_certificate_days_left",
        "The same as peercron_certificate_remaining_seconds, in days.",
        certificates.days_left(now_ms) if certificates is not None else None,
    )


def _free_bytes(path: Path) -> float | None:
    with suppress(OSError):
        return shutil.disk_usage(path).free
    return None


def _consensus(node: NodePort, current: Gauges, status: Status, now_ms: int) -> Iterator[Metric]:
    yield gauge("peercron_has_leader", "1 if this node knows a leader.", node.leader() is not None)
    ahead_ms = status.get("time_ahead_ms", 0)
    is_planning = node.leader() is not None and node.planning_stop() is None and not ahead_ms
    yield gauge("peercron_planning", "1 if this node knows a leader, and that leader plans slots.", is_planning)
    yield gauge(
        "peercron_time_ahead_seconds",
        "How far the cluster's time is ahead of most clocks, which stops all schedules. 0 if it is not.",
        ahead_ms / MS_PER_S,
    )
    yield gauge("peercron_is_leader", "1 if this node is the leader.", current.leads)
    yield gauge(
        "peercron_survives_members",
        "How many more voters can fail without stopping the cluster, as this node sees it.",
        status.get("survives"),
    )
    yield gauge("peercron_voters", "Voting members.", status.get("voters"))
    yield gauge("peercron_term", "Raft term of this node.", node.term)
    yield counter("peercron_elections", "Elections that this node has started.", current.campaigns)
    yield counter(
        "peercron_leader_changes", "How often this node saw the leader change or disappear.", current.leader_changes
    )
    yield gauge(
        "peercron_log_commit_index", "Index of the last log entry that is known to be committed.", current.commit
    )
    yield gauge("peercron_log_applied_index", "Index of the last log entry that this node applied.", current.applied)
    yield gauge("peercron_log_last_index", "Index of the last entry in this node's log.", current.last)
    yield gauge(
        "peercron_log_bytes",
        "Size of the newest segment of the log. Each snapshot starts a new segment.",
        current.journal_bytes,
    )
    yield gauge(
        "peercron_state_index",
        "Index of this node's state, as in the header Peercron-Index. It is not an index of the Raft log.",
        node.state.index,
    )
    yield gauge("peercron_proposals_pending", "Proposals of this node that have no result yet.", current.pending)
    yield gauge(
        "peercron_planner_overdue_seconds",
        "How late the leader is with its planned work. Only the leader has this sample.",
        max(0, now_ms - (current.due_ms if current.due_ms is not None else now_ms)) / MS_PER_S
        if current.leads
        else None,
    )


def _counters(own: Counters) -> Iterator[Metric]:
    outcomes = dict.fromkeys(("done", "refused", "no_leader", "busy", "unknown_outcome"), 0)
    yield counters(
        "peercron_proposals",
        "Proposals of this node, by outcome. A proposal with `unknown_outcome` may have been applied.",
        ("outcome",),
        by_one_label(outcomes | own.proposals),
    )
    yield histogram("peercron_proposal_duration_seconds", "Time from a proposal to its result.", own.proposal_s)
    yield histogram(
        "peercron_log_fsync_duration_seconds", "Time to write entries to the log and sync it to disk.", own.flush_s
    )
    yield histogram(
        "peercron_event_loop_lag_seconds", "Lag of the event loop: how late the Raft timer fires.", own.lag_s
    )
    written = dict.fromkeys(("written", "failed"), 0) | own.snapshots
    yield counters("peercron_snapshots", "Snapshots of this node, by outcome.", ("outcome",), by_one_label(written))
    yield histogram("peercron_snapshot_duration_seconds", "Time to write a snapshot.", own.snapshot_s)
    yield gauge("peercron_snapshot_size_bytes", "Size of this node's newest snapshot.", own.snapshot_bytes)
    compared = by_one_label(dict.fromkeys(("equal", "different"), 0) | own.comparisons)
    yield counters(
        "peercron_state_comparisons",
        "Comparisons of the members' states that this node has led.",
        ("outcome",),
        compared,
    )


def _backups(own: Counters, now_ms: int) -> Iterator[Metric]:
    yield gauge(
        "peercron_backup_age_seconds",
        "Age of this node's newest backup. It grows while nothing changes. Without a backup there is no sample.",
        None if own.backup_ms is None else max(0, now_ms - own.backup_ms) / MS_PER_S,
    )
    yield gauge(
        "peercron_backup_failing", "1 if this node's last try to save a backup failed.", bool(own.backup_problem)
    )


def _log_drops() -> Iterator[Metric]:
    yield counters(
        "peercron_stderr_dropped_lines",
        "Lines that --log-job-output has dropped from this node's log, by source: job or node.",
        ("source",),
        by_one_label({"job": LOG_DROPS.job_lines, "node": LOG_DROPS.own_lines}),
    )
    yield counter(
        "peercron_stderr_dropped_job_bytes",
        "Bytes of jobs that --log-job-output has dropped, also those whose lines it could not count.",
        LOG_DROPS.job_bytes,
    )


def _clock(current: Gauges) -> Iterator[Metric]:
    offsets = {peer: ms / MS_PER_S for peer, ms in current.offsets_ms.items()}
    yield gauges(
        "peercron_clock_offset_seconds", "Clock of the peer minus this node's clock.", ("peer",), by_one_label(offsets)
    )
    yield gauge(
        "peercron_clock_deviation_seconds",
        "This node's clock minus the median of all clocks. 0 with fewer than three clocks.",
        current.deviation_ms / MS_PER_S,
    )


def _members(state: ClusterState, status: Status, *, leads: bool) -> Iterator[Metric]:
    members = status["members"]
    states: Counter[str] = Counter(row["state"] for row in members)
    yield gauges("peercron_members", "Members by state, as this node sees them.", ("state",), by_one_label(states))
    behind = {row["name"]: count for row in members if leads and (count := row.get("behind")) is not None}
    yield gauges(
        "peercron_member_behind_entries",
        "Committed entries that the member has not confirmed yet. Only the leader has these samples.",
        ("member",),
        by_one_label(behind),
    )
    rtt = {row["name"]: ms / MS_PER_S for row in members if leads and (ms := row.get("rtt_ms")) is not None}
    yield gauges(
        "peercron_member_rtt_seconds",
        "Round-trip time to the member. Only the leader has these samples.",
        ("member",),
        by_one_label(rtt),
    )
    sessions = sum(member.open for member in state.members.values())
    yield gauge(
        "peercron_member_sessions", "Members with an open session. A member without one gets no work.", sessions
    )
    yield gauge("peercron_members_drained", "Drained members, which get no new work.", len(state.drained))
    yield gauge(
        "peercron_attempts_disconnected",
        "Attempts of the whole cluster that may still run, although their node has lost its session.",
        len(all_disconnected(state)),
    )
