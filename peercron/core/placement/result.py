"""Choice: the result of a placement function."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member
from peercron.core.model.runs import AttemptState, Run
from peercron.core.queries.attempts.retries import prefer_by_policy
from peercron.core.struct_rows import as_struct


@as_struct
class Choice:
    """The member that gets the next attempt, and why. If `member` is None, `why` says why the run must wait.

    `busy`: ids of members that have no room for the run now. The run can start when one of them has room.
    """

    member: Member | None
    why: str
    busy: tuple[str, ...] = ()


def preferred_members(run: Run, candidates: Sequence[Member], definition: Definition | None = None) -> Sequence[Member]:
    """Return the candidates that are preferred for the next attempt. If none is preferred, return all candidates.

    If the last attempt failed, the job's `retry.on` decides. If the last attempt was lost, the member that ran it is
    avoided. `definition`: see `prefer_by_policy`.
    """
    if not run.attempts and not run.failed_on:
        return candidates
    wanted = prefer_by_policy(run, candidates, definition)
    loser = run.attempts[-1].member if run.attempts and run.attempts[-1].state is AttemptState.LOST else None
    return [member for member in wanted if member.info.id != loser] or wanted


def joined_names(members: Iterable[Member]) -> str:
    return ", ".join([member.info.name for member in members])
