"""Namespaces of teams. Every name is a namespace, but only one with a row here has workers of its own."""

from __future__ import annotations

from peercron.core.model.tokens import Scope
from peercron.core.stored_format import tagged
from peercron.core.struct_rows import as_struct

#: Pairs of (group of a sign-in proxy, the scopes of its users in a namespace).
GroupScopes = tuple[tuple[str, tuple[Scope, ...]], ...]


@tagged("namespace", since=6)
@as_struct
class Namespace:
    """The worker groups, shared pools and channels that a confined caller may give to the jobs of a namespace."""

    name: str
    workers: tuple[str, ...] = ()
    pools: tuple[str, ...] = ()
    channels: tuple[str, ...] = ()
    allow: GroupScopes = ()
    #: Set only in a job file. The state has it in `resource_owners`.
    owner: str = ""
