"""Finds the access tokens in the log of a node that has just started.

After a restart the node has only the state of its last snapshot. It applies the newer log entries when a leader says
that they are committed. Until then the node also reads the tokens from these entries, because the cluster's first token
may be among them. A node that knows no token would refuse it, and ask its own user for none.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from peercron.consensus.log_entry import BATCH, Entry
from peercron.core.apply.administration.tokens import create_token, revoke_token
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Proposal
from peercron.core.commands.snapshot_restore import AdoptSnapshot
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.model.tokens import FIRST_TOKEN, KnownTokens
from peercron.core.stored_format import TAGS
from peercron.errors import TooOld
from peercron.formats.wire.codec import UnknownRow, unpack_proposal
from peercron.formats.wire.untyped_msgpack import unpack

#: A log entry that can change the tokens contains one of these names, so other entries need not be decoded. A snapshot
#: that is restored (AdoptSnapshot) can bring tokens into a new cluster.
_MARKS = tuple(TAGS[command].encode() for command in (CreateToken, RevokeToken, AdoptSnapshot))


class AccessTokens:
    """The access tokens that this node accepts.

    Args:
        state: the state as of the last snapshot.
        unapplied: the log entries after that snapshot.
    """

    def __init__(self, state: ClusterState, unapplied: Iterable[Entry]) -> None:
        #: The tokens that will exist once the unapplied entries are applied. None if those entries change no tokens, or
        #: if they have been applied in the meantime.
        self._logged = _tokens_after(state, unapplied)
        self._applied = KnownTokens(state.tokens, required=bool(state.tokens))

    def current(self, state: ClusterState, *, is_behind: bool) -> KnownTokens:
        """Return the tokens that this node accepts now.

        Args:
            state: the replicated state, as far as this node has applied the log.
            is_behind: whether this node has yet to apply some of the log entries that it had at its start.
        """
        if self._logged is not None and is_behind:
            return self._logged
        self._logged = None
        if self._applied.tokens is not state.tokens or self._applied.required != bool(state.tokens):
            self._applied = KnownTokens(state.tokens, required=bool(state.tokens))
        return self._applied


def _tokens_after(state: ClusterState, entries: Iterable[Entry]) -> KnownTokens | None:
    """Return the access tokens that exist once these entries are applied. None: the entries change no tokens.

    If the entries revoke the last token, the result still has `required=True`. HTTP requests then still need a token,
    because the revocation may never be committed.
    """
    scratch = ClusterState(tokens=dict(state.tokens), now_ms=state.now_ms)
    changed, required, seen = False, bool(state.tokens), set()
    for now_ms, proposal in _proposals(entries):
        sender, command = (proposal.member, proposal.session, proposal.seq), proposal.command
        if sender in seen:  # a retry, which has no effect
            continue
        seen.add(sender)
        changed, scratch.now_ms = True, max(scratch.now_ms, now_ms)
        if isinstance(command, CreateToken):
            create_token(scratch, command)
        elif isinstance(command, RevokeToken):
            revoke_token(scratch, command)
        elif state.takeover_generation == 1:  # the snapshot may have revoked the first token; only applying it tells
            scratch.tokens = {digest: token for digest, token in scratch.tokens.items() if token.name != FIRST_TOKEN}
        required = required or bool(scratch.tokens) or isinstance(command, AdoptSnapshot)
    return KnownTokens(scratch.tokens, required=required) if changed else None


def _proposals(entries: Iterable[Entry]) -> Iterator[tuple[int, Proposal]]:
    """Yield (time of the log entry, proposal) for each proposal that can change the tokens."""
    for entry, _, _ in entries:
        if entry[:1] != BATCH or not any(mark in entry for mark in _MARKS):
            continue
        try:
            _, now_ms, payloads = unpack(entry[len(BATCH) :])
            proposals = [unpack_proposal(each) for each in payloads if any(mark in each for mark in _MARKS)]
        except (TooOld, UnknownRow, ValueError, TypeError):
            continue  # the state machine reports unreadable entries when it applies them
        for proposal in proposals:
            if isinstance(proposal.command, CreateToken | RevokeToken | AdoptSnapshot):
                yield now_ms, proposal
