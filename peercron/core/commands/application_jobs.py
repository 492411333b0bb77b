"""Commands of schedulers that run inside applications; see `model.application_jobs`."""

from __future__ import annotations

from peercron.core.commands.declaration import KEY, NAME, Bound, Command, command
from peercron.core.limits import OUTPUT_TAIL_BYTES_MAX, REASON_LENGTH_MAX
from peercron.core.model.application_jobs import Timing
from peercron.core.model.jobs import Definition
from peercron.core.model.runs import AttemptState


@command("open_scheduler", since=4, is_data=True, bounds={"namespace": NAME, "label": NAME})
class OpenScheduler(Command):
    """Open the client session of a scheduler. The result is its id. When it ends, the scheduler's runs are lost."""

    namespace: str
    #: Names the process in its attempts, such as "web-1:4711".
    label: str
    ttl_ms: int


@command("declare_job", since=4)
class DeclareJob(Command):
    """Create or change an application job. Of an existing one, only task, description and recipients change."""

    definition: Definition
    #: The session of the scheduler. 0: the sender runs no jobs.
    scheduler: int
    #: The instant that is due next. None: the job is paused.
    next_ms: int | None
    timing: Timing
    #: True: also end a pause that an operator has begun.
    resume: bool = False
    #: Whether the job must exist. A job that has ended does not. None: either will do.
    if_exists: bool | None = None
    #: A job of another kind with the same key is replaced if it has this owner. Empty: none is replaced.
    replaces_owner: str = ""


@command("withdraw_job", since=4, bounds={"key": KEY})
class WithdrawJob(Command):
    """End an application job, because its application has removed it. Its live runs go on."""

    key: str


@command("claim_run", since=4, is_data=True, bounds={"key": KEY, "version": NAME})
class ClaimRun(Command):
    """Ask for the right to run a slot. The result is the id of the run, or another `ClaimOutcome` than GRANTED.

    If the scheduler has a live run from a claim with the same `due_ms`, the result is that run. So a claim with an
    unknown outcome can be sent again, also with a newer slot.
    """

    key: str
    scheduler: int
    #: The `ApplicationTask.version` that the scheduler would run.
    version: str
    #: The oldest instant that is due, as far as the scheduler knows.
    due_ms: int
    #: The instant to run. The slot also stands for all instants from `due_ms` on.
    slot_ms: int
    #: The instant after the slot. ENDED: there is none.
    next_ms: int
    #: True: the slot is too old to run.
    missed: bool = False


@command(
    "finish_claimed_run",
    since=4,
    is_data=True,
    bounds={"run_id": KEY, "reason": Bound(REASON_LENGTH_MAX), "output_tail": Bound(OUTPUT_TAIL_BYTES_MAX)},
)
class FinishClaimedRun(Command):
    """Report the outcome of a claimed run: succeeded, failed or lost."""

    run_id: str
    scheduler: int
    outcome: AttemptState
    reason: str = ""
    output_tail: str = ""


@command("expire_application_job", since=4, bounds={"job_uid": NAME})
class ExpireApplicationJob(Command):
    """Delete a job that has ended, or that no application has any more. The leader proposes this."""

    job_uid: str
