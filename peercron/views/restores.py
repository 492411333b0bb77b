"""Says what a restore does to the stored secrets and the access tokens."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.model.tokens import Token

# Compares the stored secrets of a snapshot with those of the cluster. It reads no value.


class SecretChanges(NamedTuple):
    """The names, as "namespace/name" and in order, of the secrets that a restore changes."""

    #: They were set or deleted after the snapshot, and get their value of that time.
    going_back: list[str]
    vanishing: list[str]


def secret_changes(present: ClusterState, snapshot: ClusterState) -> SecretChanges:
    """Return the secrets that a restore changes. A new encryption of the same value is no change."""
    now, then = _times(present), _times(snapshot)
    return SecretChanges(sorted(name for name in then if now.get(name) != then[name]), sorted(now.keys() - then.keys()))


def _times(state: ClusterState) -> dict[str, int]:
    return {f"{space}/{name}": row.updated_ms for space, rows in state.secrets.items() for name, row in rows.items()}


# Says what a restore has done to the access tokens, where that is not simply that they are back.


def token_notes(
    before: Mapping[bytes, Token], in_snapshot: Mapping[bytes, str], after: Mapping[bytes, Token]
) -> Iterator[str]:
    """Yield sentences for people. The tables have the digests of the tokens as keys; `in_snapshot` has their names."""
    for digest, token in before.items():
        if digest not in after:
            yield (
                f"token {token.name} is no longer valid, because the snapshot lacks it; use a valid one, or create one "
                "with the secret of the nodes: peercron token create NAME --scope admin --secret-file FILE"
            )
    for digest, name in in_snapshot.items():
        if digest in after and after[digest].name != name:
            yield f"the snapshot's token {name} is now named {after[digest].name}, because another token has its name"
    if left_out := sorted(name for digest, name in in_snapshot.items() if digest not in after):
        yield f"the cluster keeps its own tokens, and has not restored these: {', '.join(left_out)}"
