"""The rights that the groups of a signed-in person have, by the `allow` of the namespaces."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from aiohttp import web

from peercron.access.rights import Rights, rights_from
from peercron.core.model.namespaces import Namespace
from peercron.core.model.tokens import Scope
from peercron.http_api.interfaces import node_of

#: The rights of at most this many combinations of groups are kept.
RIGHTS_KEPT: Final = 256


class GroupRights:
    """An index of the namespaces by group, so that a request does not walk through all of them."""

    def __init__(self) -> None:
        self._namespaces: Mapping[str, Namespace] = {}
        self._allowed: dict[str, list[tuple[tuple[Scope, ...], str]]] = {}
        self._rights: dict[tuple[tuple[Scope, ...], frozenset[str]], Rights] = {}

    def follow(self, namespaces: Mapping[str, Namespace]) -> None:
        """Build the index again if the namespaces have changed. The state replaces their table at each change."""
        if namespaces is self._namespaces:
            return
        self._namespaces, self._allowed, self._rights = namespaces, {}, {}
        for row in namespaces.values():
            for group, scopes in row.allow:
                self._allowed.setdefault(group, []).append((scopes, row.name))

    def named(self, groups: Iterable[str]) -> frozenset[str]:
        """Return those of the groups that a namespace names."""
        return frozenset(filter(self._allowed.__contains__, groups))

    def rights(self, everywhere: tuple[Scope, ...], groups: Iterable[str]) -> Rights:
        """Return the rights of a person with these scopes in the whole cluster, and these groups."""
        named = self.named(groups)
        if (rights := self._rights.get((everywhere, named))) is None:
            if len(self._rights) >= RIGHTS_KEPT:
                self._rights.clear()
            pairs = {(scope, name) for group in named for scopes, name in self._allowed[group] for scope in scopes}
            rights = self._rights[everywhere, named] = rights_from(everywhere, pairs)
        return rights


GROUP_RIGHTS: web.AppKey[GroupRights] = web.AppKey("group_rights", GroupRights)


def group_rights(request: web.Request) -> GroupRights:
    """Return the index of the namespaces that this node knows now."""
    index = request.app[GROUP_RIGHTS]
    index.follow(node_of(request).state.namespaces)
    return index
