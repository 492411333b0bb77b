"""Feature levels: which commands, rows and values the members of a cluster understand.

A release that adds something to the replicated state raises LEVEL, and declares each addition with that level (see
`stored_format`). The level of a cluster rises when all of its members run a release that supports the next level. Until
then, the cluster refuses commands that need the next level. `rules` names what else changes with each level.

A node only replays the levels below SERVED_LEVEL; `node.membership.late_founders` takes its cluster there.
"""

from __future__ import annotations

import types
import typing
from collections.abc import Callable, Sequence
from dataclasses import MISSING, Field, fields, is_dataclass
from enum import StrEnum
from functools import cache, reduce
from typing import TYPE_CHECKING, Any, Final, TypeVar

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.model.members import MemberInfo, Seat
from peercron.core.queries.nodes.late_founders import is_placeholder, joined_member
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.core.stored_format import SINCE as SINCE
from peercron.core.stored_format import level_of_field

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

#: The highest level that this release supports.
LEVEL: Final = 8
#: The lowest level at which this release works: that of the previous release. It only replays the levels below.
SERVED_LEVEL: Final = 7
#: The release that introduced each level.
RELEASES: Final[dict[int, str]] = {
    1: "0.1.0",
    2: "0.2.0",
    3: "0.3.0",
    4: "0.4.0",
    5: "0.5.0",
    6: "0.6.0",
    7: "0.7.0",
    8: "0.8.0",
}

#: A function that returns the feature level that a value needs.
LevelOf = Callable[[Any], int]
Row = TypeVar("Row", bound="DataclassInstance")


def objection(state: ClusterState, command: Command, *, name: str = "") -> str:
    """Return why the cluster's feature level is too low for the command, or "" if the command is allowed.

    `name`: what users call the command.
    """
    if state.level >= LEVEL or (needed := level_of(command)) <= state.level:
        return ""
    behind = joined(members_behind(state, needed))
    return coded("needs_release", name or type(command).__name__, RELEASES[needed], behind)


def members_behind(state: ClusterState, level: int, *, to_store: bool = False) -> list[str]:
    """Return a reason for each member that does not support the level: it runs an old release or has not joined.

    `to_store`: word them like release 0.5.0, which takes a placeholder for a member.
    """
    found: list[str] = []
    for member_id in state.seats or state.members:
        member, seat = state.members.get(member_id), state.seats.get(member_id)
        if member is None or (is_placeholder(member.info) and not to_store):
            found.append(coded("member_not_seen", seat.name if seat else member_id))
        elif member.info.level < level:
            found.append(coded("member_runs", member.info.name, member.info.version))
    return found


def missing_seats(state: ClusterState) -> list[Seat]:
    """Return the seats of the members that have never opened a session, so that their releases are unknown."""
    return [seat for seat in state.seats.values() if joined_member(state, seat.id) is None]


def is_served(state: ClusterState) -> bool:
    """Return whether a node may plan and serve requests. Until then it applies its log, and raises the level."""
    return state.level >= SERVED_LEVEL


def has_history_files(state: ClusterState) -> bool:
    """Return whether the member that has saved this state has also written a history file."""
    return state.level in rules.HISTORY_FILE


def is_unsupported(info: MemberInfo) -> bool:
    """Return whether a member or a worker runs a release that this one does not work with."""
    return info.level < SERVED_LEVEL


def unsupported_seats(state: ClusterState) -> list[Seat]:
    """Return the seats of the members that have not reported SERVED_LEVEL."""
    rows = state.members
    return [seat for seat in state.seats.values() if seat.id not in rows or is_unsupported(rows[seat.id].info)]


def why_not_served(state: ClusterState) -> str:
    """Return the sentence that refuses a request below SERVED_LEVEL."""
    names = ", ".join(seat.name or seat.address for seat in unsupported_seats(state)) or "its members"
    return f"the cluster is starting: it waits a moment for {names}; try again"


def refusal_of_release(info: MemberInfo) -> str:
    """Return the sentence that refuses a running member or worker for which `is_unsupported` holds."""
    return (
        f"{info.name} runs peercron {info.version}, but {RELEASES[LEVEL]} works only with {RELEASES[SERVED_LEVEL]} or"
        f" newer; upgrade {info.name}"
    )


def joined(reasons: Sequence[str]) -> str:
    """Combine the reasons into one reason that lists them all. Returns "" if there are none."""
    return reduce(lambda some, more: coded("list", some, more), reasons) if reasons else ""


def level_of(value: Any) -> int:
    """Return the lowest level at which members understand this command, row or enum value."""
    kind: Any = type(value)
    level = _level_function(kind)
    return 1 if level is None else level(value)


def late_fields(row: type) -> tuple[Field[Any], ...]:
    """Return the fields of a row that were added after level 1. These are always the last fields of the row."""
    return tuple(field for field in fields(row) if level_of_field(field) > 1)


def default_of(field: Field[Any]) -> Any:
    return field.default if field.default_factory is MISSING else field.default_factory()


def row_in_level(row: Row, level: int) -> Row:
    """Return the row with all of its own fields that were added after this level reset to their defaults."""
    late = [field for field in late_fields(type(row)) if level_of_field(field) > level]
    return replace(row, **{field.name: default_of(field) for field in late}) if late else row


def with_late_fields(info: MemberInfo, source: MemberInfo) -> MemberInfo:
    """Return `info` with the values of `source` in all fields that were added after level 1."""
    return replace(info, **{field.name: getattr(source, field.name) for field in late_fields(MemberInfo)})


@cache
def _level_function(annotation: Any) -> LevelOf | None:
    """Return a function that computes the level of a value of this type, or None if the level is always 1."""
    if annotation is Command:
        return level_of
    if is_dataclass(annotation) and isinstance(annotation, type):
        return _level_function_of_row(annotation)
    if isinstance(annotation, type) and issubclass(annotation, StrEnum):
        late = {choice: SINCE[annotation, choice.value] for choice in annotation if (annotation, choice.value) in SINCE}
        return (lambda choice: late.get(choice, 1)) if late else None
    options = [option for option in typing.get_args(annotation) if option is not type(None)]
    if typing.get_origin(annotation) is tuple and options[-1] is Ellipsis:
        item_level = _level_function(options[0])
        return None if item_level is None else lambda items: max(map(item_level, items), default=1)
    if typing.get_origin(annotation) is tuple:
        inner = [(place, level) for place, each in enumerate(options) if (level := _level_function(each)) is not None]
        return (lambda items: max([level(items[place]) for place, level in inner])) if inner else None
    if typing.get_origin(annotation) in {typing.Union, types.UnionType}:
        if len(options) > 1:
            return level_of if any(map(_level_function, options)) else None
        level = _level_function(options[0])
        return None if level is None else lambda value: 1 if value is None else level(value)
    return None


def _level_function_of_row(row: type) -> LevelOf | None:
    own = SINCE.get(row, 1)
    hints = typing.get_type_hints(row)
    late = [(field.name, default_of(field), level_of_field(field)) for field in late_fields(row)]
    inner = [(field.name, level) for field in fields(row) if (level := _level_function(hints[field.name])) is not None]
    if own == 1 and not late and not inner:
        return None

    def level_of_row(value: Any) -> int:
        used = [level for name, default, level in late if getattr(value, name) != default]
        return max([own, *used, *[level(getattr(value, name)) for name, level in inner]])

    return level_of_row
