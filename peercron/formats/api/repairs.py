"""The words and the repair of a problem, as data. A terminal prints the command, and a page draws a button."""

from typing import Literal, NotRequired, TypedDict

from peercron.core.model.problem_kinds import Gravity, Subject
from peercron.formats.api.field_types import Count, Instant, Key

#: How a cluster is doing. "attention": only jobs and queues have problems; "degraded": a member or a worker has one.
ClusterVerdict = Literal["healthy", "attention", "degraded", "no_leader", "not_planning"]
RepairKind = Literal[
    "retry_run",
    "retry_failed_parts",
    "retry_flow",
    "backfill",
    "run_job",
    "replay_queue",
    "move_calls",
    "confirm_down",
    "restore_revision",
    "rewind",
    "replace_member",
    "look",
]


class Wording(TypedDict):
    """The words for a kind of problem, as alerts have them. They can change, so programs use the kind.

    of: what the subject is
    words: follow the name of the subject, such as "missed a slot"
    gravity: "critical": the cluster cannot be relied on; "failure": work or a node is lost
    """

    of: Subject
    words: str
    gravity: Gravity


class RepairView(TypedDict):
    """The next step that ends a problem once its cause is gone. It repeats no success, unless `note` says so.

    kind: "look": no request repairs the problem, so the command shows more about it
    command: the same step for a shell
    note: names the later steps that run again although they have succeeded, and what must be resumed first;
        for "look": what removes the cause
    job: the job that the step concerns; for a backfill of a flow, its first job
    run: id of the run to retry, or to look at
    alone: true if the retry must not start the jobs after it; else missing
    flow: id of the flow to retry, or to look at
    other_namespaces: where the retry of the flow needs the scope `run`, besides the namespace of `job`
    all: true if `command` also retries the other unrepaired flows of `job`; else missing
    first_slot: where a backfill begins
    last_slot: where it ends
    queue: the queue whose dead letters are replayed, whose calls are moved to `job`, or to look at
    node: the member or the worker to confirm down, to replace, or to look at
    node_kind: which of the two is confirmed down
    group: the group of workers to look at
    faulty: true if these are its faulty workers, and not its lost ones; else missing
    revision_number: the revision to restore
    """

    kind: RepairKind
    command: str
    note: NotRequired[str]
    job: NotRequired[Key]
    run: NotRequired[str]
    alone: NotRequired[bool]
    flow: NotRequired[str]
    other_namespaces: NotRequired[list[str]]
    all: NotRequired[bool]
    first_slot: NotRequired[Instant]
    last_slot: NotRequired[Instant]
    queue: NotRequired[Key]
    node: NotRequired[str]
    node_kind: NotRequired[Literal["member", "worker"]]
    group: NotRequired[str]
    faulty: NotRequired[bool]
    revision_number: NotRequired[Count]
