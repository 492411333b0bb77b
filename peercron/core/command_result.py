"""The result of a command: done or refused. A refusal is a value, never an exception."""

from __future__ import annotations

from enum import StrEnum

from peercron.core.reasons import coded
from peercron.core.stored_format import tagged, values_since
from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass


@values_since(locked=2, deadlock=2, unknown_outcome=2)
class Refusal(StrEnum):
    """The kind of a refusal. Programs use it to decide what to do next."""

    NOT_FOUND = "not_found"
    CONFLICT = "conflict"  # Existing data is in the way: `if_revision` is outdated, a name is taken, a pool is in use.
    STALE_SESSION = "stale_session"  # The sender's session is not the open session of its member.
    REMOVED = "removed"  # The sender is not a member of the cluster.
    WIPED = "wiped"  # The sender has the id of a member, but not the data directory of this member.
    STALE_TOKEN = "stale_token"  # The attempt, lock, delivery or client session has ended.
    STALE_PLAN = "stale_plan"  # The state has changed since the plan was made; for example, the job's cursor has moved.
    INVALID = "invalid"
    LIMIT = "limit"
    NOT_READY = "not_ready"  # The command is not possible now; for example, the run still has to wait.
    UNSUPPORTED = "unsupported"  # A member is too old for the command, or the sender is too old for the cluster.
    LOCKED = "locked"  # The lock is held.
    DEADLOCK = "deadlock"  # Waiting for the lock would never end.
    UNKNOWN = "unknown_outcome"  # The command may have been applied before. If so, its result has been dropped.
    INTERNAL = "internal"  # A bug raised the same exception on all members. The command may be partly applied.


@tagged("done", since=1)
@as_struct
class Done:
    """The command was applied.

    `index` is the command's index in the state. `value` is the result: a name, an id, a revision or a count.
    """

    index: int
    value: str | int | None = None


@tagged("refused", since=1)
@dataclass(frozen=True, slots=True)
class Refused:
    """The command was refused. `detail` is the encoded reason; `reasons.words` turns it into a sentence."""

    index: int
    code: Refusal
    detail: str


Verdict = Done | Refused


def refuse(index: int, refusal: Refusal, code: str, *arguments: str | int) -> Refused:
    """Return a refusal whose detail is this reason code with its arguments."""
    return Refused(index, refusal, coded(code, *arguments))
