"""Access tokens: a name, the hash of a secret, and scopes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final

from peercron.core.names import is_valid_name
from peercron.core.stored_format import since, values_since
from peercron.first_use import dataclass

#: Length of a SHA-256 hash. Tokens are long and random, so this fast hash is safe for them.
DIGEST_BYTES: Final = 32
#: Name of the token that a new cluster derives from its secret (--first-token).
FIRST_TOKEN: Final = "first"


@values_since(worker=4, metrics=8)
class Scope(StrEnum):
    """A set of permissions."""

    READ = "read"
    DATA = "data"
    RUN = "run"
    JOBS = "jobs"
    ADMIN = "admin"
    WORKER = "worker"
    METRICS = "metrics"


#: Scope -> what a token with this scope may do, for help texts.
SCOPE_DESCRIPTIONS: Final[dict[Scope, str]] = {
    Scope.READ: "read jobs, runs, output, data and metrics, but not the values of a job's `env`",
    Scope.DATA: "use the shared state, locks, queues and client sessions, and emit events",
    Scope.RUN: "run, cancel, retry, backfill, fail back, pause, resume and silence existing jobs",
    Scope.JOBS: "define calendars, pools and jobs, which can run any command on the nodes",
    Scope.ADMIN: "do everything, including members, tokens, snapshots and the pause of the cluster",
    Scope.WORKER: "add workers to one group; with a namespace, also act as the application there",
    Scope.METRICS: "get /metrics, and nothing else",
}
#: Scope -> the scopes that it includes. Clients read what they change. `allowed` adds `metrics` to `read`.
INCLUDED_SCOPES: Final[dict[Scope, frozenset[Scope]]] = {
    Scope.READ: frozenset({Scope.READ}),
    Scope.DATA: frozenset({Scope.READ, Scope.DATA}),
    Scope.RUN: frozenset({Scope.READ, Scope.RUN}),
    Scope.JOBS: frozenset({Scope.READ, Scope.RUN, Scope.JOBS}),
    Scope.ADMIN: frozenset(Scope) - {Scope.WORKER},
    Scope.WORKER: frozenset({Scope.WORKER}),
    Scope.METRICS: frozenset({Scope.METRICS}),
}
#: The scopes that can be given in one namespace, as in jobs@shop.
NAMESPACE_SCOPES: Final = (Scope.READ, Scope.DATA, Scope.RUN, Scope.JOBS)
SCOPES_FORM: Final = f"{', '.join(Scope)}; the first four can end in @NAMESPACE"


@dataclass(frozen=True, slots=True)
class Token:
    name: str
    scopes: tuple[Scope, ...]
    created_ms: int
    #: From this instant on, the token is invalid. 0: the token is valid until it is revoked.
    expires_ms: int = 0
    #: With scope worker: the group that the workers join. Empty with all other scopes.
    group: str = since(4, default="")
    #: With scope worker: the namespace of an application. The token can also use the data there, and define and claim
    #: Python jobs there that run on its group. Empty: the token only adds workers.
    namespace: str = since(4, default="")
    #: Pairs of (scope, namespace). They must stay out of `scopes` and `namespace`, where older releases would take them
    #: for greater rights.
    confined: tuple[tuple[Scope, str], ...] = since(6, default=())
    #: The person who has made this personal token after a sign-in at a proxy. Empty: an administrator has made it.
    user: str = since(6, default="")
    #: That person's groups. The token has the scopes that namespaces allow them at the time of each request.
    user_groups: tuple[str, ...] = since(6, default=())

    @property
    def scope_texts(self) -> list[str]:
        return [*self.scopes, *(scope_text(*pair) for pair in self.confined)]

    def alive(self, now_ms: int) -> bool:
        return not self.expires_ms or now_ms < self.expires_ms


@dataclass(frozen=True, slots=True)
class KnownTokens:
    """The access tokens that a node knows."""

    #: SHA-256 hash of the token's secret -> token.
    tokens: Mapping[bytes, Token]
    #: False: the cluster has no tokens, so a node's own user and root need none on its host.
    required: bool


def allowed(scopes: Iterable[Scope]) -> frozenset[Scope]:
    """Return the given scopes of the whole cluster together with the scopes that they include.

    Only here `read` includes `metrics`, because the metrics are about all namespaces.

    >>> sorted(map(str, allowed([Scope.DATA, Scope.RUN])))
    ['data', 'metrics', 'read', 'run']
    """
    included = frozenset[Scope]().union(*map(INCLUDED_SCOPES.__getitem__, scopes))
    return included | {Scope.METRICS} if Scope.READ in included else included


def scope_text(scope: Scope, namespace: str = "") -> str:
    """Return a scope as users write it. Without a namespace, it holds in the whole cluster."""
    return f"{scope}@{namespace}" if namespace else str(scope)


def parse_scopes(texts: Iterable[str]) -> tuple[tuple[Scope, ...], tuple[tuple[Scope, str], ...]]:
    """Return the scopes for the whole cluster, and the pairs of (scope, namespace). Raises ValueError.

    >>> parse_scopes(["read", "jobs@shop"]) == ((Scope.READ,), ((Scope.JOBS, "shop"),))
    True
    """
    parts = [text.partition("@") for text in dict.fromkeys(texts)]
    for scope, mark, namespace in parts:
        if scope not in (NAMESPACE_SCOPES if mark else tuple(Scope)) or (mark and not is_valid_name(namespace)):
            raise ValueError(f"{scope + mark + namespace!r:.80}: must be one of {SCOPES_FORM}")
    confined = tuple((Scope(scope), namespace) for scope, mark, namespace in parts if mark)
    return tuple(Scope(scope) for scope, mark, _ in parts if not mark), confined


assert SCOPE_DESCRIPTIONS.keys() == INCLUDED_SCOPES.keys() == set(Scope)
