"""Checks the row of a namespace, and scopes in a namespace."""

from __future__ import annotations

from collections.abc import Iterable

from peercron.core.limits import NAME_LENGTH_MAX, NAMESPACE_ENTRIES_MAX, PROXY_GROUP_LENGTH_MAX
from peercron.core.model.namespaces import Namespace
from peercron.core.model.tokens import NAMESPACE_SCOPES, Scope
from peercron.core.names import is_valid_name
from peercron.core.portable_text import is_printable
from peercron.core.reasons import coded


def flaw_of_namespace(row: Namespace) -> str:
    """Return the first problem with the row, or an empty text."""
    if not is_valid_name(row.name):
        return coded("invalid_resource_name", row.name[:NAME_LENGTH_MAX])
    lists = {"workers": row.workers, "pools": row.pools, "channels": row.channels}
    for key, names in (lists | {"allow": tuple([group for group, _ in row.allow])}).items():
        if len(names) > NAMESPACE_ENTRIES_MAX or len(set(names)) < len(names):
            return coded("namespace_entries", key, NAMESPACE_ENTRIES_MAX)
    for key, names in lists.items():
        for name in names:
            if not is_valid_name(name):
                return coded("invalid_name", key, NAME_LENGTH_MAX, name[:NAME_LENGTH_MAX])
    for group, scopes in row.allow:
        if not _is_proxy_group(group):
            return coded("proxy_group", PROXY_GROUP_LENGTH_MAX, group[:NAME_LENGTH_MAX])
        if not 0 < len(scopes) <= len(NAMESPACE_SCOPES) or not set(scopes) <= set(NAMESPACE_SCOPES):
            return coded("namespace_scopes", "allow", ", ".join(NAMESPACE_SCOPES))
    return ""


def flaw_of_confined_scopes(confined: Iterable[tuple[Scope, str]]) -> str:
    """Return the first problem with these pairs of scope and namespace, or an empty text."""
    for scope, namespace in confined:
        if scope not in NAMESPACE_SCOPES:
            return coded("namespace_scopes", "scopes", ", ".join(NAMESPACE_SCOPES))
        if not is_valid_name(namespace):
            return coded("invalid_name", "namespace", NAME_LENGTH_MAX, namespace[:NAME_LENGTH_MAX])
    return ""


def _is_proxy_group(name: str) -> bool:
    """Return whether a proxy can send this name: it separates the groups by commas."""
    return (
        0 < len(name) <= PROXY_GROUP_LENGTH_MAX and is_printable(name) and "," not in name and name == name.strip(" ")
    )
