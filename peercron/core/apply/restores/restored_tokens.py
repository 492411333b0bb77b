"""Decides which access tokens are valid after a restore. No token that was revoked, here or there, works again."""

from __future__ import annotations

from collections.abc import Container
from itertools import count
from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import NAME_LENGTH_MAX, NAMESPACES_MAX, REMOVED_KEPT, TOKENS_MAX
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import resource_key
from peercron.core.model.tokens import FIRST_TOKEN, Token
from peercron.core.row_copies import replace

#: Ends the name of a snapshot's token if another token of the cluster has that name.
SUFFIX: Final = "-restored"


def tokens_after_restore(state: ClusterState, snapshot: ClusterState) -> dict[bytes, Token]:
    """Return the tokens of the cluster after it has adopted the snapshot. Call this before either is changed."""
    if state.level not in rules.RESTORED_TOKENS:
        return state.tokens or snapshot.tokens
    if not snapshot.tokens or _may_be_own(state, snapshot):  # a restore never opens a cluster
        return state.tokens
    if not state.tokens or not _is_new(state):
        return state.tokens or snapshot.tokens
    # Clusters with one secret have the same first token. So it is valid only if neither of the two has revoked it.
    keeps_first = _has_first(state) and _has_first(snapshot)
    tokens = {digest: token for digest, token in state.tokens.items() if keeps_first or token.name != FIRST_TOKEN}
    own_names = {token.name for token in tokens.values()}
    names = own_names | {token.name for token in snapshot.tokens.values()}
    places = TOKENS_MAX + sum(bool(token.user) for token in tokens.values())
    for digest, token in snapshot.tokens.items():
        if token.user:  # its user may have a newer one here
            continue
        if digest not in tokens and (keeps_first or token.name != FIRST_TOKEN) and len(tokens) < places:
            name = _free_name(token.name, names) if token.name in own_names else token.name
            names.add(name)
            tokens[digest] = replace(token, name=name)
    return tokens


def namespaces_after_restore(state: ClusterState, snapshot: ClusterState) -> dict[str, Namespace]:
    """Return the rows of the namespaces after the restore. Like tokens, no right that was withdrawn comes back."""
    if _may_be_own(state, snapshot) or ((state.tokens or state.namespaces) and not _is_new(state)):
        return state.namespaces
    added = [(name, row) for name, row in snapshot.namespaces.items() if name not in state.namespaces]
    return state.namespaces | dict(added[: NAMESPACES_MAX - len(state.namespaces)])


def owners_after_restore(state: ClusterState, snapshot: ClusterState, kept: Container[str]) -> dict[str, str]:
    """Return `resource_owners` after the restore. Each namespace in `kept` has the owner that came with its row."""
    own = {resource_key(Namespace, name) for name in state.namespaces}
    dropped = own | {resource_key(Namespace, name) for name in snapshot.namespaces if name not in kept}
    owners = {key: owner for key, owner in snapshot.resource_owners.items() if key not in dropped}
    return owners | {key: owner for key, owner in state.resource_owners.items() if key in own}


def _may_be_own(state: ClusterState, snapshot: ClusterState) -> bool:
    """Return whether the snapshot shares a token or a member with the cluster, or has a member that it has removed."""
    if any(token.name != FIRST_TOKEN and digest in snapshot.tokens for digest, token in state.tokens.items()):
        return True
    incarnations = {member.info.incarnation for member in state.members.values()} - {""}
    if any(member.info.incarnation in incarnations for member in snapshot.members.values()):
        return True
    has_forgotten_some = len(state.removed) >= REMOVED_KEPT
    # A founder's id is its address, so a snapshot of another cluster can have the id of a removed member too. Because
    # this evidence is weak, it counts only in a cluster that has tokens.
    return bool(state.tokens) and (has_forgotten_some or any(each in state.removed for each in snapshot.members))


def _is_new(state: ClusterState) -> bool:
    """Return False if the cluster is in use with tokens of its own, or may have got tokens from an earlier restore."""
    has_data = state.jobs or state.key_count or state.queues
    has_own_tokens = any(token.name != FIRST_TOKEN and not token.user for token in state.tokens.values())
    return state.takeover_generation == 1 and not (has_data and has_own_tokens)


def _has_first(state: ClusterState) -> bool:
    return any(token.name == FIRST_TOKEN for token in state.tokens.values())


def _free_name(name: str, taken: set[str]) -> str:
    ends = (SUFFIX if number == 1 else f"{SUFFIX}-{number}" for number in count(1))
    return next(free for end in ends if (free := name[: NAME_LENGTH_MAX - len(end)] + end) not in taken)
