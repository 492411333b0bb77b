"""Decides what a caller may see and define. A caller is confined if it has a scope only in some namespaces."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.namespaces import Namespace
from peercron.core.model.tokens import INCLUDED_SCOPES, Scope, allowed, scope_text
from peercron.core.names import is_valid_name
from peercron.core.queries.namespaces import namespace_of_resource
from peercron.core.struct_rows import as_struct


@as_struct
class Rights:
    """The scopes of a caller, with all that they include. `rights_from` builds them."""

    everywhere: frozenset[Scope]
    #: Pairs of (scope, namespace), without the scopes of `everywhere`.
    confined: frozenset[tuple[Scope, str]] = frozenset()

    def has(self, scope: Scope, namespace: str = "") -> bool:
        """Return whether the caller has the scope in this namespace. Without one: in the whole cluster."""
        return scope in self.everywhere or (scope, namespace) in self.confined

    def namespaces(self, scope: Scope) -> frozenset[str] | None:
        """Return the namespaces in which the caller has the scope, or None if it has it in the whole cluster."""
        return None if scope in self.everywhere else frozenset(name for each, name in self.confined if each is scope)

    def texts(self) -> list[str]:
        """Return the scopes as users write them.

        >>> rights_from([Scope.READ], [(Scope.JOBS, "shop")]).texts()
        ['read', 'jobs@shop', 'run@shop']
        """
        by_namespace = sorted(self.confined, key=lambda pair: pair[::-1])
        return [*sorted(map(str, self.everywhere)), *(scope_text(*pair) for pair in by_namespace)]


def rights_from(scopes: Iterable[Scope], confined: Iterable[tuple[Scope, str]] = ()) -> Rights:
    """Return the rights that these scopes give: in the whole cluster, and in one namespace each."""
    everywhere = allowed(scopes)
    pairs = ((each, name) for scope, name in confined for each in INCLUDED_SCOPES[scope] - everywhere)
    return Rights(everywhere, frozenset(pairs))


ALL_RIGHTS: Final = rights_from([Scope.ADMIN])
NO_RIGHTS: Final = rights_from([])


# Things that have no namespace of their own.


def sees_pool(state: ClusterState, rights: Rights, name: str) -> bool:
    """Return whether one of the caller's namespaces owns the pool, or may use it."""
    is_owned = rights.has(Scope.READ, namespace_of_resource(name))
    return is_owned or any(name in row.pools for row in _rows(state, rights))


def sees_calendar(rights: Rights, name: str) -> bool:
    """Return whether one of the caller's namespaces owns the calendar, or no namespace does."""
    namespace = namespace_of_resource(name)
    return not namespace or rights.has(Scope.READ, namespace)


def sees_channel(state: ClusterState, rights: Rights, name: str) -> bool:
    """Return whether one of the caller's namespaces may notify the channel."""
    return rights.has(Scope.READ) or any(name in row.channels for row in _rows(state, rights))


def sees_group(state: ClusterState, rights: Rights, name: str) -> bool:
    """Return whether the jobs of one of the caller's namespaces may run on this group of workers."""
    return rights.has(Scope.READ) or any(name in row.workers for row in _rows(state, rights))


def sees_silence(rights: Rights, pattern: str) -> bool:
    """Return whether the silence concerns only jobs of one of the caller's namespaces."""
    return rights.has(Scope.READ, namespace_of_pattern(pattern))


def namespace_of_pattern(pattern: str) -> str:
    """Return the only namespace whose jobs a pattern can match, or "" if it can match more.

    >>> [namespace_of_pattern(each) for each in ("shop/*", "shop*", "*/load")]
    ['shop', '', '']
    """
    namespace, slash, _ = pattern.partition("/")
    return namespace if slash and is_valid_name(namespace) else ""


def _rows(state: ClusterState, rights: Rights) -> Iterator[Namespace]:
    return filter(None, map(state.namespaces.get, rights.namespaces(Scope.READ) or ()))
