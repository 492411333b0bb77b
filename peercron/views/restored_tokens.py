"""Says what a restore has done to the access tokens, where that is not simply that they are back."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from peercron.core.model.tokens import Token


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
