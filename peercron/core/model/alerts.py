"""Alerts: problems, the channels that notify people of them, and the notices that are not sent yet.

A problem is a state, not an event. For example, the problem of a failing job opens with the first failure, and closes
with the next success. People get a notice when a problem opens and when it closes, not for every failure.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from peercron.core.model.problem_kinds import KINDS
from peercron.core.model.task_kinds import Reference
from peercron.core.stored_format import since, values_since
from peercron.first_use import dataclass

#: The outcomes in `Streak.runs` and `Streak.flows`.
FAILURE: Final = "x"
SUCCESS: Final = "."
#: A success that has broken `expect.start`, `expect.end` or `flow.within`.
TOO_SLOW: Final = "s"


@values_since(
    stalled=4,
    flapping=4,
    unfinished=4,
    workers_lost=4,
    not_planning=5,
    workers_faulty=5,
    repeats=6,
    time_ahead=6,
    diverged=6,
    states_differ=6,
    orphaned_calls=6,
    crashing_calls=6,
    backup=6,
    disk_full=7,
    flow_limit=7,
    token_expires=7,
    old_code=8,
    import_failed=8,
    error_output=8,
)
class ProblemKind(StrEnum):
    """The kinds of problems that send alerts. `model.problem_kinds` declares the rest about them."""

    FAILED = "failed"  # A run failed, timed out or was lost, and has no retry left.
    MISSED = "missed"  # A slot was missed: it got no run.
    FLOW = "flow"  # A step of a flow failed.
    NODE_LOST = "node_lost"

    # Nodes check periodically for the following problems, and report them.
    FLOW_LATE = "flow_late"  # A flow has taken longer than `flow.within`.
    LATE = "late"  # A run has not started in the time that the job allows.
    LONG = "long"  # A run has not ended in the time that the job allows.
    NO_SUCCESS = "no_success"  # No run has succeeded in the time that the job allows.
    NO_SPARE = "no_spare"  # If one more voter is lost, the cluster stops.
    DEAD_LETTERS = "dead_letters"
    CLOCK = "clock"
    DISK = "disk"
    CERTIFICATE = "certificate"

    # This problem is never stored in the replicated state, because the state can change only while there is a leader.
    NO_LEADER = "no_leader"

    STALLED = "stalled"  # The slots of a job pass without a success, although no run fails. The leader reports this.
    FLAPPING = "flapping"  # The runs or flows of a job fail and succeed by turns.
    UNFINISHED = "unfinished"  # No step failed, but a flow did not reach its end, or a slot of a join has no partner.
    WORKERS_LOST = "workers_lost"  # The leases of workers have run out. The subject is their group.
    WORKERS_FAULTY = "workers_faulty"  # Online workers have reported faults. The subject is their group.

    NOT_PLANNING = "not_planning"  # The leader plans no slots. Like NO_LEADER, this problem is never stored.

    REPEATS = "repeats"  # A member or a worker keeps losing attempts, so runs begin again. The leader reports this.
    TIME_AHEAD = "time_ahead"  # The cluster's time is ahead of most clocks, so no slot comes due. Never stored.
    DIVERGED = "diverged"  # The state of a member differs from that of the majority. The leader reports this.
    STATES_DIFFER = "states_differ"  # The states of members differ, and none has a majority. The leader reports this.
    ORPHANED_CALLS = "orphaned_calls"  # No job takes the calls in a queue. The leader reports this.
    CRASHING_CALLS = "crashing_calls"  # A call keeps losing its process. The leader reports this.
    BACKUP = "backup"  # A member cannot save its backups.
    DISK_FULL = "disk_full"  # A member lives on the reserve of its log. Its reason has the time that is left.
    FLOW_LIMIT = "flow_limit"  # A job keeps as many unrepaired flows as it can, or has dropped some.
    TOKEN_EXPIRES = "token_expires"  # An access token expires within a week. The leader reports this.
    OLD_CODE = "old_code"  # Another node has a newer version of a module of this member. The leader reports this.
    IMPORT_FAILED = "import_failed"  # A member cannot import a Python module, or a job of the module is refused.
    ERROR_OUTPUT = "error_output"  # A line of a crontab wrote to standard error. The leader reports only the end.


#: Problems of a cluster that may be unable to write, or whose time stands still. Each node finds them by itself.
OUTAGES: Final = frozenset({ProblemKind.NO_LEADER, ProblemKind.NOT_PLANNING, ProblemKind.TIME_AHEAD})
#: Problems whose subject is a job. Notices of them go to `channels_of_job`. Notices of all other
#: problems go to the channels of the cluster, and of the teams whose queue or workers have the problem.
OF_JOBS: Final = frozenset(kind for kind in ProblemKind if KINDS[kind].subject == "job")
#: Problems whose subject is a node. Each node reports its own problems, unless the leader does.
OF_NODES: Final = tuple(kind for kind in ProblemKind if KINDS[kind].subject == "node")
#: Problems whose reason follows the disk while they are open.
OF_DISKS: Final = (ProblemKind.DISK, ProblemKind.DISK_FULL)
OF_QUEUES: Final = frozenset(kind for kind in ProblemKind if KINDS[kind].subject == "queue")
#: Problems whose subject is a group of workers. Their `count` is the number of the workers that have them now.
OF_GROUPS: Final = tuple(kind for kind in ProblemKind if KINDS[kind].subject == "group")
#: Problems that a node watches, and whose end it reports. All but ERROR_OUTPUT also open only by such a report.
REPORTED: Final = frozenset(ProblemKind) - {
    ProblemKind.FAILED,
    ProblemKind.MISSED,
    ProblemKind.FLOW,
    ProblemKind.NODE_LOST,
    *OUTAGES,
    ProblemKind.FLAPPING,
    ProblemKind.UNFINISHED,
    ProblemKind.FLOW_LIMIT,
    *OF_GROUPS,
}
#: Problems whose `count` is the number of times that they happened. For the others it measures how bad they are.
COUNTED: Final = frozenset(
    {ProblemKind.FAILED, ProblemKind.MISSED, ProblemKind.FLOW, ProblemKind.UNFINISHED, ProblemKind.ERROR_OUTPUT}
)


def problem_id(kind: ProblemKind, subject: str) -> str:
    return f"{kind!s} {subject}"


@values_since(dingtalk=7, feishu=7, wecom=7)
class ChannelKind(StrEnum):
    """How a channel reaches people."""

    MAIL = "mail"
    SLACK = "slack"
    TEAMS = "teams"
    DISCORD = "discord"
    NTFY = "ntfy"
    PAGERDUTY = "pagerduty"
    WEBHOOK = "webhook"
    COMMAND = "command"
    DINGTALK = "dingtalk"
    FEISHU = "feishu"
    WECOM = "wecom"


@dataclass(frozen=True, slots=True)
class Channel:
    """A way to reach people."""

    kind: ChannelKind
    #: Mail addresses, a URL or a shell command. Empty if the URL is read from `file`, or if the channel uses
    #: PagerDuty's default URL.
    target: str = ""
    #: Path of a file with the secret part of the settings: the URL, or the key of a webhook or of PagerDuty. Each node
    #: reads its own copy of the file. Empty: there is no file.
    file: str = ""
    #: Sequence number of the newest notice that was sent, dropped or withdrawn. Sequence numbers are never reused.
    told: int = 0
    #: When the last message was sent. 0: no message was sent yet.
    sent_ms: int = 0
    #: When messages began to fail, and the latest error. 0: the last message did not fail.
    failing_since_ms: int = 0
    error: str = ""
    #: Number of notices that were dropped, because there were too many, or the channel failed for too long or
    #: rejected them.
    dropped: int = 0
    #: Sequence number of the last notice in the message that is being sent. 0: no message is being sent. With this
    #: number, a new leader can send the same message again.
    sending: int = 0
    #: Time of day (HH:MM) of the daily digest, a summary of the past day. Empty: there is no daily digest.
    digest: str = ""
    #: The later of two times: when the last daily digest was due, and when `digest` or `timezone` was last changed.
    digest_ms: int = 0
    #: Quiet hours (HH:MM-HH:MM). Messages wait until the quiet hours are over. Empty: there are none.
    quiet: str = ""
    #: Time zone of `digest` and `quiet`. Empty: UTC.
    timezone: str = ""
    #: Where each node reads the access token of ntfy, or the signing secret of DingTalk or Feishu. None: there is none.
    token: Reference | None = since(4, default=None)
    #: When a notice or a digest was last dropped, and why. 0: none was since the channel was last set.
    dropped_ms: int = since(4, default=0)
    drop_reason: str = since(4, default="")


class PingSignal(StrEnum):
    """An event that a job's `ping` reports on request, besides a success. The value is appended to the URL's path."""

    START = "start"
    FAIL = "fail"


@dataclass(frozen=True, slots=True)
class Silence:
    """A silence suppresses notices until `until_ms`. It covers the jobs, nodes and queues that match a pattern."""

    until_ms: int
    #: The reason for the silence, as free text.
    why: str = ""
    #: When the silence was set; see `model.rewinds`.
    set_ms: int = since(6, default=0)


@dataclass(frozen=True, slots=True)
class ProblemReport:
    """A node reports that a problem is open or over."""

    kind: ProblemKind
    subject: str
    is_open: bool
    run_id: str = ""
    reason: str = ""
    #: True: `apply` opens the problem only if it finds it too. The job may have changed since the leader looked.
    recheck: bool = since(4, default=False)


@dataclass(frozen=True, slots=True)
class OpenAlert:
    """An open problem of a job, a node, a queue or the cluster."""

    kind: ProblemKind
    #: Key of the job or the queue, or name of the node, the group of workers or the cluster.
    subject: str
    since_ms: int
    last_ms: int
    #: Number of failures since the problem opened, including the first. See `alert_recipients.times_in_a_row`.
    count: int
    #: Id of the last run, slot or flow that had the problem. Empty: the problem concerns something else.
    run_id: str = ""
    reason: str = ""
    #: Names of the channels for which a notice of this problem has been sent or is waiting to be sent.
    told: tuple[str, ...] = ()
    #: Time of the latest notice of this problem: the first notice or a reminder. 0: there was no notice yet.
    told_ms: int = 0
    #: The newest slot that had the problem. The success of an older slot does not close the problem. 0: none.
    slot_ms: int = since(4, default=0)
    #: For a problem of a flow: key of the job whose step has caused it. Empty for all other problems.
    step: str = since(4, default="")
    #: For a lost node: ids of the first RUNS_OF_LOST_NODE_KEPT runs that had an attempt there, and the number of all.
    runs: tuple[str, ...] = since(4, default=())
    runs_count: int = since(4, default=0)
    #: Those of `told` that have rejected the first notice. They get it again when they are set anew.
    rejected_by: tuple[str, ...] = since(4, default=())
    #: The subject with which the problem opened, and under which other services know it. Empty: it has not changed.
    first_subject: str = since(5, default="")
    #: (channel, the name under which it knows the problem), for each channel that might not see the first subject.
    aliases: tuple[tuple[str, str], ...] = since(7, default=())
    #: `since_ms` as other services know it. 0: no rewind of the time has changed it.
    first_since_ms: int = since(7, default=0)
    #: For a failing job with a queue: ids of the items that have failed. The problem lasts while one is in the queue.
    items: tuple[int, ...] = since(8, default=())
    #: For ERROR_OUTPUT: the text of the run `run_id`, which the state may drop before a notice is sent.
    error_output: str = since(8, default="")
    #: True: a later run has succeeded without error output. The problem only stays to hold back the next notice.
    is_past: bool = since(8, default=False)


def incident_of(problem: OpenAlert) -> tuple[ProblemKind, str, int]:
    """Return the kind, the subject and the time with which a problem has opened. They stay the same until its end."""
    return problem.kind, problem.first_subject or problem.subject, problem.first_since_ms or problem.since_ms


@dataclass(frozen=True, slots=True)
class Streak:
    """The recent outcomes of a job, as far as alerts need them. A job whose slots all succeed in time has no such row.

    The ledger cannot serve for this: it can be as short as ten entries, and skipped slots push the others out.
    """

    #: No run has succeeded after this time. It is the time of the last success, if that is known.
    success_ms: int = 0
    #: The newest slot that had a run.
    slot_ms: int = 0
    #: Number of slots since the last success or pause that were skipped or replaced because of earlier runs.
    skipped: int = 0
    #: When the first of them was skipped, and the newest of these slots.
    skipped_since_ms: int = 0
    skipped_slot_ms: int = 0
    #: Outcomes of the last runs and of the last flows, oldest first: FAILURE or SUCCESS. Retries by
    #: hand and backfills are left out. Empty: all succeeded.
    runs: str = ""
    flows: str = ""
    #: The slot of the newest flow in `flows`.
    flow_slot_ms: int = 0
    #: How many of the last runs in a row broke `expect.start` and `expect.end`, and how many flows `flow.within`.
    late: int = 0
    long: int = 0
    late_flows: int = 0


@values_since(ended=4)
class NoticeKind(StrEnum):
    OPENED = "opened"
    REMINDER = "reminder"
    RECOVERED = "recovered"  # The all-clear: the problem is over, and its subject is well.
    GONE = "gone"  # The job was deleted, or the node was removed or renamed.
    ENDED = "ended"  # The problem is over, but this is no all-clear. `Notice.why` has the reason.


@dataclass(frozen=True, slots=True)
class Notice:
    """A notice of a problem, for one channel. All notices that wait for the same channel are sent together."""

    kind: NoticeKind
    problem: OpenAlert
    at_ms: int
    #: Why the problem is over, as a reason code. ENDED always has one.
    why: str = since(4, default="")
    #: The channel's entry in `OpenAlert.aliases`. Empty: it has none.
    alias: str = since(7, default="")
