"""Access tokens that expire within a week, so that somebody must replace them."""

from __future__ import annotations

from typing import Final

from peercron.core.model.tokens import Scope, Token

DAY_MS: Final = 86_400_000
#: People are warned this long before a token expires.
WARNING_MS: Final = 7 * DAY_MS
#: A token with at most this lifetime was meant to expire soon.
SHORT_LIFE_MS_MAX: Final = 8 * DAY_MS
assert WARNING_MS < SHORT_LIFE_MS_MAX


def expires_soon(token: Token, now_ms: int) -> bool:
    """Return whether people are to be warned. Workers that have joined no longer need a token that only adds them."""
    only_adds_workers = Scope.WORKER in token.scopes and not token.namespace
    is_lasting = token.expires_ms - token.created_ms > SHORT_LIFE_MS_MAX
    return is_lasting and 0 < token.expires_ms - now_ms <= WARNING_MS and not only_adds_workers


def subjects_of(token: Token) -> list[str]:
    """Return the subjects of a token's problems: "namespace/name" for each of its namespaces, or else its name.

    >>> subjects_of(Token("ci", (), 0, confined=((Scope.JOBS, "shop"), (Scope.DATA, "shop"))))
    ['shop/ci']
    """
    namespaces = {token.namespace, *(namespace for _, namespace in token.confined)} - {""}
    return [f"{namespace}/{token.name}" for namespace in sorted(namespaces)] or [token.name]
