"""Size limits of commands. A node checks them before it proposes a command.

Without this check, a huge command would go through the log to every member, only to be refused there. `apply` has more
detailed rules, and its decision is final.

Three kinds of values need no check here. Job definitions are checked by `core.validation` before they are proposed.
Values in URL paths are limited by the HTTP server, which refuses long URLs. Texts in the reports of members are
truncated by the members themselves.
"""

from __future__ import annotations

from operator import attrgetter
from typing import Any, Final, NamedTuple

from peercron.core.commands import COMMANDS, Command


class Oversize(NamedTuple):
    """A field that is too large: the error code, and a message that begins with the name of the field."""

    code: str
    detail: str


#: `Command.bounds`, prepared for fast checks. Each command has one tuple per field: (name, getter, largest size).
_CHECKS: Final = {
    kind: tuple((field, attrgetter(field), bound) for field, bound in kind.bounds.items()) for kind in COMMANDS
}


def oversize(command: Command) -> Oversize | None:
    """Return the error for the command's first field that is too large, or None if all fields fit.

    >>> from peercron.core.commands.leases import OpenClient
    >>> oversize(OpenClient("x" * 200, 30_000)).detail
    'label: must have at most 128 characters, not 200'
    """
    for field, get, bound in _CHECKS.get(type(command), ()):
        value = get(command)
        is_plain = type(value) is bytes or (type(value) is str and value.isascii())
        size = len(value) if is_plain else _size(value, bound.unit)
        if size > bound.most:
            detail = f"{field.rpartition('.')[2]}: must have at most {bound.most} {bound.unit}, not {size}"
            return Oversize("too_large" if isinstance(value, bytes) else "invalid", detail)
    return None


def _size(value: Any, unit: str) -> int:
    if value is None:
        return 0
    if isinstance(value, tuple):
        return sum(_size(each, unit) for each in value)
    if isinstance(value, str) and unit == "bytes":
        return len(value.encode("utf-8", "surrogatepass"))
    return len(value)
