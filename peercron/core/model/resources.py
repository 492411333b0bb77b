"""Calendars, pools, channels and namespaces as a job file declares them. Together they are called resources."""

from __future__ import annotations

from typing import Final

from peercron.core.model.alerts import ChannelKind
from peercron.core.model.namespaces import Namespace
from peercron.core.model.pools import Rate
from peercron.core.model.task_kinds import Reference
from peercron.core.stored_format import since, tagged
from peercron.core.struct_rows import as_struct


@tagged("declared_calendar", since=5)
@as_struct
class DeclaredCalendar:
    name: str
    rules: tuple[str, ...]
    owner: str = since(6, default="")


@tagged("declared_pool", since=5)
@as_struct
class DeclaredPool:
    name: str
    size: int
    owner: str = since(6, default="")
    #: None: the pool has no rate.
    rate: Rate | None = since(6, default=None)


@tagged("declared_channel", since=5)
@as_struct
class DeclaredChannel:
    """The settings of a channel; see `model.alerts.Channel`."""

    name: str
    kind: ChannelKind
    target: str = ""
    file: str = ""
    digest: str = ""
    quiet: str = ""
    timezone: str = ""
    token: Reference | None = None
    #: Whether the channel gets the notices about the cluster itself. None: that stays as it is.
    cluster: bool | None = None
    owner: str = since(6, default="")


Resource = DeclaredCalendar | DeclaredPool | DeclaredChannel | Namespace
#: Type of a resource -> its name in messages.
NOUNS: Final[dict[type, str]] = {
    DeclaredCalendar: "calendar",
    DeclaredPool: "pool",
    DeclaredChannel: "channel",
    Namespace: "namespace",
}


def resource_key(kind: type, name: str) -> str:
    """Return the key of a resource among those of all kinds, such as "pool db"."""
    return f"{NOUNS[kind]} {name}"
