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

from peercron.core.commands import (
    AcquireLock,
    CallHook,
    Checkpoint,
    Command,
    CreateToken,
    EmitEvent,
    IncrKey,
    Invite,
    OpenClient,
    PauseJob,
    PutItem,
    PutKey,
    PutQueue,
    ReceiveItems,
    RecordChange,
    RouteAlerts,
    RunJob,
    SetCalendar,
    SetChannel,
    SetPool,
    SilenceAlerts,
    StagePayload,
)
from peercron.core.limits import (
    ADDRESS_LENGTH_MAX,
    CALENDAR_RULE_LENGTH_MAX,
    CALENDAR_RULES_MAX,
    CHANNEL_TARGET_LENGTH_MAX,
    CHANNELS_MAX,
    CHECKPOINT_BYTES_MAX,
    ITEM_BYTES_MAX,
    KEY_BYTES_MAX,
    NAME_LENGTH_MAX,
    OWNER_LENGTH_MAX,
    PARAMS_BYTES_MAX,
    PAYLOAD_PART_BYTES_MAX,
    REASON_LENGTH_MAX,
    VALUE_BYTES_MAX,
)
from peercron.core.model.tokens import DIGEST_BYTES


class Bound(NamedTuple):
    """The largest size of a field, in characters or in bytes of UTF-8. The size of a tuple is the sum of its parts."""

    most: int
    unit: str = "characters"


class Oversize(NamedTuple):
    """A field that is too large: the error code, and a message that begins with the name of the field."""

    code: str
    detail: str


_NAME = Bound(NAME_LENGTH_MAX)
_KEY = Bound(KEY_BYTES_MAX, "bytes")
_PARAMS = {"params": Bound(PARAMS_BYTES_MAX, "bytes")}
_PLACE = {"namespace": _NAME, "name": _NAME}

#: Command -> field -> largest size of the field.
BOUNDS: Final[dict[type, dict[str, Bound]]] = {
    PutKey: {"namespace": _NAME, "key": _KEY, "value": Bound(VALUE_BYTES_MAX, "bytes")},
    IncrKey: {"namespace": _NAME, "key": _KEY},
    PutQueue: {**_PLACE, "dead_letters": _NAME},
    PutItem: {**_PLACE, "payload": Bound(ITEM_BYTES_MAX, "bytes"), "key": _KEY, "group": _KEY},
    ReceiveItems: {**_PLACE, "owner": Bound(OWNER_LENGTH_MAX)},
    AcquireLock: {**_PLACE, "claim.owner": Bound(OWNER_LENGTH_MAX), "claim.request": _NAME},
    OpenClient: {"label": _NAME},
    Checkpoint: {"data": Bound(CHECKPOINT_BYTES_MAX, "bytes")},
    RunJob: _PARAMS,
    CallHook: _PARAMS,
    StagePayload: {"data": Bound(PAYLOAD_PART_BYTES_MAX, "bytes")},
    EmitEvent: {**_PLACE, **_PARAMS},
    SetCalendar: {"name": _NAME, "rules": Bound(CALENDAR_RULES_MAX * CALENDAR_RULE_LENGTH_MAX)},
    SetPool: {"name": _NAME},
    RecordChange: {"what": _NAME, "name": _NAME},
    CreateToken: {"name": _NAME, "digest": Bound(DIGEST_BYTES, "bytes")},
    SetChannel: {
        "name": _NAME,
        "target": Bound(CHANNEL_TARGET_LENGTH_MAX),
        "file": Bound(CHANNEL_TARGET_LENGTH_MAX),
        "digest": _NAME,
        "quiet": _NAME,
        "timezone": _NAME,
    },
    PauseJob: {"why": Bound(REASON_LENGTH_MAX), "by": Bound(REASON_LENGTH_MAX)},
    SilenceAlerts: {"pattern": _KEY, "why": Bound(REASON_LENGTH_MAX)},
    RouteAlerts: {"channels": Bound(CHANNELS_MAX * NAME_LENGTH_MAX)},
    Invite: {"address": Bound(ADDRESS_LENGTH_MAX), "name": _NAME},
}


#: BOUNDS, prepared for fast checks. Each command has one tuple per field: (name, getter, largest size).
_CHECKS: Final = {
    command: tuple((field, attrgetter(field), bound) for field, bound in bounds.items())
    for command, bounds in BOUNDS.items()
}


def oversize(command: Command) -> Oversize | None:
    """Return the error for the command's first field that is too large, or None if all fields fit.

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
    if isinstance(value, tuple):
        return sum(_size(each, unit) for each in value)
    if isinstance(value, str) and unit == "bytes":
        return len(value.encode("utf-8", "surrogatepass"))
    return len(value)
