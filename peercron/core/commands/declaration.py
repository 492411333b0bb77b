"""The base class of commands, and the decorator that declares one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import ClassVar, Final, NamedTuple, TypeVar, dataclass_transform

from peercron.core.limits import KEY_BYTES_MAX, NAME_LENGTH_MAX, PARAMS_BYTES_MAX
from peercron.core.stored_format import tagged
from peercron.core.struct_rows import as_struct


class Bound(NamedTuple):
    """The largest size of a field, in characters or in bytes of UTF-8. The size of a tuple is the sum of its parts."""

    most: int
    unit: str = "characters"


# Bounds that several commands share.
NAME: Final = Bound(NAME_LENGTH_MAX)
KEY: Final = Bound(KEY_BYTES_MAX, "bytes")
PARAMS: Final = {"params": Bound(PARAMS_BYTES_MAX, "bytes")}
PLACE: Final = {"namespace": NAME, "name": NAME}


class Command:
    """A request to change the replicated state. Each subclass is declared with `command`."""

    __slots__ = ()

    #: Field, such as "name" or "claim.owner" -> its largest size. See `size_limits`.
    bounds: ClassVar[Mapping[str, Bound]] = {}
    #: True: the command changes application data. Such commands are frequent, so the audit log stores them separately.
    #: Otherwise they would push out the entries about jobs, members and tokens.
    is_data: ClassVar[bool] = False


#: All commands.
COMMANDS: Final[list[type[Command]]] = []

CommandT = TypeVar("CommandT", bound=Command)


@dataclass_transform(frozen_default=True)
def command(
    tag: str, *, since: int, is_data: bool = False, bounds: Mapping[str, Bound] | None = None
) -> Callable[[type[CommandT]], type[CommandT]]:
    """Make the class a frozen row (see `as_struct`), and declare it as a command.

    `tag` names the command in the log: never change or reuse it. `since` is the feature level that introduced the
    command. For `is_data` and `bounds`, see `Command`.
    """

    def declare(plain: type[CommandT]) -> type[CommandT]:
        kind = tagged(tag, since=since)(as_struct(plain))
        kind.is_data, kind.bounds = is_data, bounds or {}
        COMMANDS.append(kind)
        return kind

    return declare
