"""Commands for jobs: definitions, pauses and schedules."""

from __future__ import annotations

from peercron.core.commands.declaration import Bound, Command, command
from peercron.core.limits import REASON_LENGTH_MAX
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Backlog, Definition
from peercron.core.model.resources import Resource
from peercron.core.stored_format import since


@command("put_job", since=1)
class PutJob(Command):
    """Create or replace a job. If the definition is equal to the present one, the job's revision stays the same."""

    definition: Definition
    #: Refuse the command (conflict) unless the job has this revision. 0: the job must not exist.
    #: ANY_REVISION: it must exist. None: do not check.
    if_revision: int | None = None
    #: True: also pause the job. False: also resume the job. None: do neither.
    paused: bool | None = None
    #: If it has a pause, that replaces `paused`.
    status: JobStatus | None = since(5, default=None)
    #: True: a definition without an owner keeps the job's present owner. A definition with another owner is refused if
    #: it changes anything besides the owner.
    minds_owner: bool = since(6, default=False)


@command("roll_back_job", since=4)
class RollBackJob(Command):
    """Give a job the definition of an earlier revision, as a new revision."""

    key: str
    #: Number of the revision to restore. 0: the one before the current one.
    number: int = 0
    #: Refuse the command (conflict) unless the job has this revision. None: do not check.
    if_revision: int | None = None


@command("move_job", since=4)
class MoveJob(Command):
    """Give a job another name or namespace. It keeps its uid, and with it its cursor, its runs and its revisions."""

    key: str
    namespace: str
    name: str
    #: Refuse the command (conflict) unless the job has this revision. None: do not check.
    if_revision: int | None = None
    #: The job's new definition, whose name and namespace are ignored. None: only these two change.
    definition: Definition | None = None
    #: As in PutJob.
    paused: bool | None = None
    status: JobStatus | None = since(5, default=None)


@command("apply_jobs", since=1)
class ApplyJobs(Command):
    """Create or replace all of these jobs, or none."""

    definitions: tuple[Definition, ...]
    #: Delete each job that has this value as its `owner` and is not in `definitions`. None: delete no job.
    prune_owner: str | None = None
    #: True: refuse (conflict) if the cluster has any job.
    only_if_empty: bool = False
    #: Pairs of (job key, paused): True pauses the job, and False resumes it. Other jobs stay paused or unpaused as they
    #: are, so that a pause by an operator is not undone.
    paused: tuple[tuple[str, bool], ...] = ()
    #: Pairs of (job key, status), as in PutJob.
    statuses: tuple[tuple[str, JobStatus], ...] = since(5, default=())
    #: Create or replace these too. With `only_if_empty`, those that exist stay as they are.
    resources: tuple[Resource, ...] = since(5, default=())
    #: Further owners that are pruned like `prune_owner`.
    more_prune_owners: tuple[str, ...] = since(5, default=())
    #: Pairs of (former key, key in `definitions`). A job that has the former key is moved, as by MoveJob.
    moves: tuple[tuple[str, str], ...] = since(5, default=())
    #: True: the jobs are from files, and not from an import. `queries.jobs.owners` and
    #: `queries.jobs.statuses` then apply.
    is_file: bool = since(6, default=False)
    #: True: the files may replace the jobs and resources of other owners.
    take_over: bool = since(6, default=False)
    #: Jobs are pruned only in these namespaces. None: in all.
    prune_namespaces: tuple[str, ...] | None = since(6, default=None)
    #: Pairs of (key in `definitions`, `Job.parameters`). A job that is not listed keeps its parameters, unless its
    #: function or its owner changes.
    parameters: tuple[tuple[str, tuple[str, ...]], ...] = since(7, default=())
    #: Pairs of (owner, `Job.linked_owners` for its jobs in `prune_namespaces`).
    linked_owners: tuple[tuple[str, tuple[str, ...]], ...] = since(7, default=())
    #: Pairs of (job key, an owner to add to `Job.released_by`).
    released: tuple[tuple[str, str], ...] = since(7, default=())
    #: Pairs of (key in `definitions`, `Job.default_per_node`). A job that is not listed keeps its value, unless the
    #: edit makes the value outdated; see `apply.jobs.part_limits`.
    defaults_per_node: tuple[tuple[str, int], ...] = since(7, default=())


@command("stage_jobs", since=3, is_data=True)
class StageJobs(Command):
    """Upload one part of a job file that is too large for ApplyJobs.

    If a part with the same number was uploaded before, the new part replaces it.
    """

    file_id: str
    part: JobsPart


@command("adopt_jobs", since=3)
class AdoptJobs(Command):
    """Apply an uploaded job file, as ApplyJobs does. Refused (conflict) if a part is missing."""

    file_id: str
    #: Number of parts of the file.
    parts: int
    prune_owner: str | None = None
    more_prune_owners: tuple[str, ...] = since(5, default=())
    is_file: bool = since(6, default=False)
    take_over: bool = since(6, default=False)
    prune_namespaces: tuple[str, ...] | None = since(6, default=None)
    linked_owners: tuple[tuple[str, tuple[str, ...]], ...] = since(7, default=())
    released: tuple[tuple[str, str], ...] = since(7, default=())


@command("delete_job", since=1)
class DeleteJob(Command):
    """Delete a job and cancel its live runs."""

    key: str
    #: Refuse the command (conflict) unless the job has this revision. None: do not check.
    if_revision: int | None = None


@command("pause", since=1, bounds={"why": Bound(REASON_LENGTH_MAX), "by": Bound(REASON_LENGTH_MAX)})
class PauseJob(Command):
    """Pause the schedule of a job. Its slots are skipped, and the ledger names the pause as the reason."""

    key: str
    #: Duration of the pause. 0: the pause lasts until a user resumes the job.
    for_ms: int = since(3, default=0)
    #: Why the job is paused, as free text.
    why: str = since(3, default="")
    #: Name of the caller that paused the job.
    by: str = since(3, default="")
    #: Instead of `for_ms`: the first instant after the pause. 0: not given.
    until_ms: int = since(4, default=0)


@command("resume", since=1)
class ResumeJob(Command):
    """Resume the schedule of a job. Slots that became due during the pause do not run."""

    key: str
    #: Resume the job only if its `pause_end_ms` has this value. The leader sets this field when it ends a timed pause.
    #: 0: resume the job unconditionally.
    pause_end_ms: int = since(3, default=0)


@command("fail_back", since=2)
class FailBack(Command):
    """Send the next run of a standby job to the first healthy node of the job, without waiting for `failback_after`."""

    key: str


@command("move_colocation", since=8)
class MoveColocation(Command):
    """Give the jobs with the same `together_on` their node; see `placement.colocations`. The planner proposes this."""

    key: str
    #: Ids of their node from now on, and of the node to which they return. Empty: no job is left, so forget the key.
    member: str
    home: str


@command("fire", since=1)
class Fire(Command):
    """Create runs for the due slots of a job, or record why they get none. Then move the job's cursor past the slots.

    The planner proposes this. Refused (stale_plan) if the job's revision or cursor has changed since the plan was made.
    So no slot is handled twice, even if a deposed leader still proposes a plan.
    """

    job_uid: str
    #: The job's revision and the position of its cursor when the plan was made.
    revision: int
    after_ms: int
    #: The due slots, in ascending order. Empty: the command only records the next slot.
    slots: tuple[int, ...]
    #: The new position of the job's cursor. After this command, all slots up to this instant are decided.
    through_ms: int
    #: The next slot. -1: there is no further slot.
    next_ms: int
    #: The time between two consecutive slots, from which the default misfire window is computed. 0: not given.
    period_ms: int = 0
    #: Number of further due slots. They follow in other commands, because they do not fit into this one. The misfire
    #: policy treats the slots of all these commands as one list.
    later: int = 0
    #: If too many slots are due, the planner omits the oldest ones from `slots`, and they share one ledger entry. This
    #: field is the newest omitted slot. 0: no slot was omitted.
    unlisted_through_ms: int = 0
    #: Slots up to this instant came due while the cluster had no leader. If the misfire policy does not run them late,
    #: they are recorded as skipped, not as missed. 0: there was always a leader.
    leaderless_through_ms: int = 0
    #: The slots that calendars of the job exclude, each with the reason.
    left_out: tuple[tuple[int, str], ...] = since(2, default=())
    #: `Cursor.calendars_index` when the plan was made.
    calendars_index: int = since(4, default=0)
    #: The newest origin of the last of `included_slots`; see `schedule.moved_slots`. 0: the job moves no slots.
    last_origin_ms: int = since(4, default=0)
    #: The first of `Cursor.backlogs`, if the slots are from there. The positions above are then those in this backlog.
    backlog: Backlog | None = since(5, default=None)
    #: The slots that the edit at the end of `backlog` has cost the job; see `schedule.dropped_slots`.
    dropped: tuple[int, ...] = since(5, default=())
    #: Since when the slots have waited for a process of the application; see `planner.planner.waits_for_application`.
    #: This wait does not count towards the misfire window. 0: they have not waited.
    held_since_ms: int = since(5, default=0)

    @property
    def included_slots(self) -> list[int]:
        """Return the slots that are not left out."""
        out = dict(self.left_out)
        return [slot_ms for slot_ms in self.slots if slot_ms not in out]
