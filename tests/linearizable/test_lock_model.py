"""The lock model accepts correct histories, including those that the real core produces, and rejects wrong ones."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.locks import AcquireLock, ReleaseLock
from peercron.core.model.locks import Claim, LockKind
from tests.core.builders import NOW, cluster
from tests.linearizable import Lock, Operation, check, expirations

ONE, TWO = Lock(), Lock(2)
History = list[Operation]


def op(client: str, call: float, ret: float | None, kind: str, argument: Any = None, result: Any = None) -> Operation:
    return Operation(client, "k", call, ret, kind, argument, result)


def acquire(
    client: str, call: float, ret: float | None, result: int | bool | None = None, *, retry: bool = False
) -> Operation:
    return op(client, call, ret, "acquire", (client, retry), result)


def release(client: str, call: float, ret: float | None, token: int, result: bool | None = True) -> Operation:
    return op(client, call, ret, "release", (client, token), result if ret is not None else None)


def expiration(client: str, token: int | None, until: float, delay: float | None = None) -> History:
    return expirations("k", (client, token), until, delay)


A = acquire("a", 0, 1, 5)
LOST = acquire("a", 0, None)
GOOD: dict[str, History] = {
    "acquired, refused, released, acquired": [
        A,
        acquire("b", 2, 3, False),
        release("a", 4, 5, 5),
        acquire("b", 6, 7, 8),
        op("c", 8, 9, "show", None, (("b", 8),)),
    ],
    "a stale release, renewal and fence": [
        A,
        release("a", 4, 5, 5),
        acquire("b", 6, 7, 8),
        release("a", 8, 9, 5, False),
        op("a", 8, 9, "renew", ("a", 5), False),
        op("a", 8, 9, "fence", ("a", 5), False),
        op("b", 8, 9, "renew", ("b", 8), True),
    ],
    "a retry returns the same grant": [A, acquire("a", 2, 3, 5, retry=True), release("a", 4, 5, 5)],
    "a retry returns a grant whose response was lost": [
        LOST,
        acquire("b", 2, 3, False),
        acquire("a", 4, 5, 3, retry=True),
    ],
    "a grant without a response is shown": [LOST, op("b", 4, 5, "show", None, (("a", 6),)), release("a", 6, 7, 6)],
    "a lost request takes effect after its retry was granted and released": [
        LOST,
        acquire("a", 2, 3, 4, retry=True),
        release("a", 4, 5, 4),
        acquire("b", 6, 7, False),
        op("b", 8, 9, "show", None, (("a", 9),)),
    ],
    "a release without a response": [A, release("a", 2, None, 5), acquire("b", 3, 4, 6)],
    "the lease expired": [A, *expiration("a", 5, 10), acquire("b", 11, 12, 6)],
    "the lease may not have expired yet": [A, *expiration("a", 5, 10), release("a", 20, 21, 5)],
    "the lease expired, and its delay still runs": [
        A,
        *expiration("a", 5, 10, 5),
        release("a", 11, 12, 5, False),
        acquire("b", 13, 14, False),
    ],
    "the lease and its delay expired": [A, *expiration("a", 5, 10, 5), acquire("b", 15, 16, 7)],
    "a grant without a response expires": [
        LOST,
        *expiration("a", None, 10),
        acquire("b", 4, 5, False),
        acquire("b", 11, 12, 3),
    ],
    "closing the session releases the lock": [A, op("a", 2, 3, "close", "a", True), acquire("b", 4, 5, 6)],
    "closing the session releases a grant without a response": [
        LOST,
        op("a", 2, 3, "close", "a", True),
        acquire("b", 4, 5, 6),
    ],
    "the lock had expired when the session was closed": [
        A,
        *expiration("a", 5, 10),
        acquire("b", 12, 13, 7),
        op("a", 14, 15, "close", "a", False),
    ],
}
BAD: dict[str, History] = {
    "two holders": [A, acquire("b", 2, 3, 6)],
    "refused although the lock was free": [acquire("b", 2, 3, False)],
    "a token that does not grow": [A, release("a", 2, 3, 5), acquire("b", 4, 5, 5)],
    "a release with a stale token succeeds": [A, release("a", 4, 5, 5), acquire("b", 6, 7, 8), release("a", 8, 9, 5)],
    "granted again before the lease expired": [A, *expiration("a", 5, 10), acquire("b", 8, 9, 6)],
    "granted again before the delay expired": [A, *expiration("a", 5, 10, 5), acquire("b", 13, 14, 6)],
    "renewed after the lease expired": [
        A,
        *expiration("a", 5, 10),
        acquire("b", 11, 12, 6),
        op("a", 13, 14, "renew", ("a", 5), True),
    ],
    "released during the delay": [
        A,
        *expiration("a", 5, 10, 5),
        op("b", 11, 12, "show", None, ()),
        release("a", 13, 14, 5),
    ],
    "shown as free while held": [A, op("b", 2, 3, "show", None, ())],
    "the fence accepts a stale token": [A, release("a", 2, 3, 5), op("b", 4, 5, "fence", ("a", 5), True)],
    "the fence refuses the holder": [A, op("b", 4, 5, "fence", ("a", 5), False)],
    "a retry returns another token": [A, acquire("a", 2, 3, 7, retry=True)],
    "a retry of a valid grant is refused": [A, acquire("a", 2, 3, False, retry=True)],
    "a grant without a response is shown with an old token": [
        A,
        release("a", 2, 3, 5),
        acquire("b", 4, None),
        op("c", 6, 7, "show", None, (("b", 4),)),
    ],
    "a grant has two tokens": [
        LOST,
        acquire("a", 2, 3, 4, retry=True),
        op("b", 4, 5, "show", None, (("a", 6),)),
    ],
    "a lost request takes effect twice": [
        LOST,
        op("b", 4, 5, "show", None, (("a", 6),)),
        release("a", 6, 7, 6),
        op("b", 8, 9, "show", None, (("a", 8),)),
    ],
    "a grant without a response expires too early": [
        LOST,
        *expiration("a", None, 10),
        acquire("b", 2, 3, False),
        acquire("b", 4, 5, 3),
    ],
    "the lock stays taken after its session was closed": [
        A,
        op("a", 2, 3, "close", "a", True),
        acquire("b", 4, 5, False),
    ],
    "closing a session with a valid lock releases nothing": [A, op("a", 2, 3, "close", "a", False)],
}
B = acquire("b", 2, 3, 6)
GOOD_OF_TWO: dict[str, History] = {
    "two holders, and no third": [A, B, acquire("c", 4, 5, False)],
    "the older grant is released first": [A, B, release("a", 4, 5, 5), acquire("c", 6, 7, 8)],
    "the holders are shown in their order": [A, B, op("c", 4, 5, "show", None, (("a", 5), ("b", 6)))],
    "a grant without a response uses a permit": [A, acquire("b", 2, None), acquire("c", 4, 5, False)],
    "retries return two grants whose first responses were lost": [
        LOST,
        acquire("b", 2, None),
        acquire("b", 4, 5, 9, retry=True),
        acquire("a", 6, 7, 4, retry=True),
    ],
    "the lease expired": [A, B, *expiration("a", 5, 10), acquire("c", 11, 12, 8)],
}
BAD_OF_TWO: dict[str, History] = {
    "three holders": [A, B, acquire("c", 4, 5, 7)],
    "refused although a permit was free": [A, acquire("c", 4, 5, False)],
    "a token that does not grow": [B, acquire("a", 4, 5, 5)],
    "released twice": [A, release("a", 2, 3, 5), release("a", 4, 5, 5)],
    "the release of a valid grant is refused": [A, release("a", 2, 3, 5, False)],
    "granted again before the lease expired": [A, B, *expiration("a", 5, 10), acquire("c", 8, 9, 8)],
    "the older of two grants has the larger token": [
        LOST,
        op("c", 1, 2, "show", None, (("a", 9),)),
        acquire("b", 3, None),
        acquire("b", 4, 5, 8, retry=True),
    ],
    "a holder is not shown": [A, B, op("c", 4, 5, "show", None, (("b", 6),))],
}


@pytest.mark.parametrize("name", GOOD)
def test_a_correct_mutex_history_is_accepted(name: str) -> None:
    assert check(GOOD[name], ONE) is None


@pytest.mark.parametrize("name", BAD)
def test_a_wrong_mutex_history_is_rejected(name: str) -> None:
    assert check(BAD[name], ONE) is not None


@pytest.mark.parametrize("name", GOOD_OF_TWO)
def test_a_correct_semaphore_history_is_accepted(name: str) -> None:
    assert check(GOOD_OF_TWO[name], TWO) is None


@pytest.mark.parametrize("name", BAD_OF_TWO)
def test_a_wrong_semaphore_history_is_rejected(name: str) -> None:
    assert check(BAD_OF_TWO[name], TWO) is not None


#: ((request, token) of all holders, the largest token so far).
ConcreteState = tuple[tuple[tuple[str, float], ...], float]


def next_states(state: ConcreteState, o: Operation, permits: int, tokens: list[float]) -> Iterator[ConcreteState]:
    """Yield every state that a real lock can have after the operation. If its result is impossible, yield none."""
    held, last = state
    match o.kind:
        case "acquire":
            request, retry = o.argument
            mine = dict(held).get(request)
            if mine is not None:
                if o.ret is None or (retry and o.result == mine):
                    yield state
            elif len(held) >= permits:
                if o.ret is None or o.result is False:
                    yield state
            elif o.result is not False:
                chosen = tokens if o.ret is None else [o.result]
                yield from (((*held, (request, t)), t) for t in chosen if t > last)
        case "release":
            if o.ret is None or o.result is (o.argument in held):
                yield tuple(each for each in held if each != o.argument), last
        case "show":
            if o.ret is None or o.result == held:
                yield state
        case "expire":
            yield tuple(each for each in held if each != o.argument), last
        case other:
            raise ValueError(other)


def is_linearizable(history: History, permits: int) -> bool:
    """Decide by trying every order, and every token that a grant without a response may have."""
    tokens = sorted({float(n + i) for n in range(0, 60, 10) for i in range(len(history) + 1)} - {0.0})

    def rest(state: ConcreteState, left: tuple[Operation, ...]) -> bool:
        end = min((o.ret for o in left if o.ret is not None), default=None)
        if end is None:
            return True
        return any(
            rest(after, (*left[:i], *left[i + 1 :]))
            for i, o in enumerate(left)
            if o.call <= end
            for after in next_states(state, o, permits, tokens)
        )

    return rest(((), 0), tuple(history))


REQUESTS, TOKENS = st.sampled_from("abc"), st.sampled_from([10, 20, 30, 40])


@st.composite
def operations(draw: st.DrawFn) -> Operation:
    kind = draw(st.sampled_from(["acquire", "acquire", "release", "show", "expire"]))
    call = draw(st.integers(0, 8))
    ret = draw(st.one_of(st.none(), st.integers(call, 10)))
    argument: Any = None
    result: Any = None
    match kind:
        case "acquire":
            argument = draw(REQUESTS), True
            result = draw(st.just(False) | TOKENS)
        case "release":
            argument, result = (draw(REQUESTS), draw(TOKENS)), True
        case "show":
            result = tuple(draw(st.lists(st.tuples(REQUESTS, TOKENS), max_size=2, unique_by=lambda each: each[0])))
        case _:
            argument, ret = (draw(REQUESTS), draw(TOKENS)), None
    return Operation("c", "k", call, ret, kind, argument, result if ret is not None else None)


@settings(max_examples=300)
@given(st.lists(operations(), max_size=5), st.integers(1, 2))
def test_the_check_agrees_with_trying_every_order(history: History, permits: int) -> None:
    assert (check(history, Lock(permits)) is None) == is_linearizable(history, permits)


#: Makes the core break a rule of locks, by changing its state. Called before each command, with the state and the
#: command.
BreakRule = Callable[[ClusterState, Any], None]


@dataclass(slots=True)
class CoreClients:
    """Clients of the real core. Their requests overlap, and some responses are lost."""

    rng: Random
    permits: int
    lost: float = 0.1
    break_rule: BreakRule = lambda state, command: None
    state: ClusterState = field(default_factory=lambda: cluster("a"))
    history: History = field(default_factory=list)
    #: Token -> request, for each grant that a client has received and, as far as it knows, not released.
    held: dict[int, str] = field(default_factory=dict)
    #: Requests without a response, to be retried.
    unanswered: list[str] = field(default_factory=list)
    now: float = 0

    def run(self, steps: int) -> History:
        for self.now in range(10, 10 * steps, 10):
            chance = self.rng.random()
            if chance < 0.1:
                self.expire()
            elif self.held and chance < 0.5:
                self.release(*self.rng.choice([*self.held.items()]))
            elif self.unanswered and chance < 0.6:
                self.acquire(self.unanswered.pop(), retry=True)
            elif chance < 0.7:
                self.record("show", None, tuple((g.claim.request, t) for t, g in self.grants().items()))
            else:
                self.acquire(f"r{self.now}", retry=False)
        return self.history

    def grants(self) -> dict[int, Any]:
        return dict(self.state.lock_grants.get("default/k", {}))

    def apply(self, command: Any) -> Any:
        self.break_rule(self.state, command)
        verdict = apply(self.state, command, NOW)
        return verdict.value if isinstance(verdict, Done) else False

    def record(self, kind: str, argument: Any, result: Any) -> bool:
        """Add an operation that took effect now. Returns whether the client got the response."""
        ret = self.now + self.rng.uniform(0, 25) if self.rng.random() >= self.lost else None
        call = self.now - self.rng.uniform(0, 25)
        self.history.append(op(f"c{self.now}", call, ret, kind, argument, result if ret is not None else None))
        return ret is not None

    def acquire(self, request: str, *, retry: bool) -> None:
        kind = LockKind.SEMAPHORE if self.permits > 1 else LockKind.MUTEX
        claim = Claim(request, 9_000, request)
        token = self.apply(AcquireLock("default", "k", claim, False, kind, self.permits))
        answered = self.record("acquire", (request, retry), int(token) if token else False)
        if answered and token:
            self.held[int(token)] = request
        elif not answered:
            self.unanswered.append(request)

    def release(self, token: int, request: str) -> None:
        if self.record("release", (request, token), self.apply(ReleaseLock("default", "k", token)) is not False):
            del self.held[token]

    def expire(self) -> None:
        """Expire the oldest grant, and record this in the history: with the token only if a client has received it."""
        for token, grant in list(self.grants().items())[:1]:
            received = any(o.result == token for o in self.history if o.kind == "acquire")
            self.apply(ExpireLease(token))
            self.history += expirations("k", (grant.claim.request, token if received else None), self.now)


@pytest.mark.parametrize("permits", [1, 2, 3])
@pytest.mark.parametrize("seed", range(6))
def test_histories_of_the_core_are_linearizable(seed: int, permits: int) -> None:
    assert check(CoreClients(Random(seed), permits).run(150), Lock(permits)) is None


def free_used_permits(state: ClusterState, command: Any) -> None:
    """Now and then, mark used permits as free, so that the core grants more permits than the lock has."""
    if isinstance(command, AcquireLock) and state.index % 16 == 0:
        for token, grant in state.lock_grants.get("default/k", {}).items():
            state.lock_grants["default/k"][token] = replace(grant, free_ms=1)


def expire_early(state: ClusterState, command: Any) -> None:
    """Now and then, expire a grant before its time."""
    if state.index % 16 == 0:
        for token in list(state.lock_grants.get("default/k", {}))[:1]:
            apply(state, ExpireLease(token), NOW)


@pytest.mark.parametrize("break_rule", [free_used_permits, expire_early])
def test_a_core_with_a_broken_rule_is_found(break_rule: BreakRule) -> None:
    histories = (CoreClients(Random(seed), 1, break_rule=break_rule).run(150) for seed in range(6))
    assert sum(check(history, ONE) is not None for history in histories) >= 4


def refused_release(o: Operation) -> Operation | None:
    return replace(o, result=False) if o.kind == "release" and o.result is True else None


def old_token(o: Operation) -> Operation | None:
    return replace(o, result=1) if o.kind == "acquire" and o.call > 300 and o.result else None


def extra_grant(o: Operation) -> Operation | None:
    return replace(o, result=100_000) if o.kind == "acquire" and o.result is False else None


def unknown_holder(o: Operation) -> Operation | None:
    return replace(o, result=(("nobody", 100_000),)) if o.kind == "show" else None


@pytest.mark.parametrize("falsify", [refused_release, old_token, extra_grant, unknown_holder])
@pytest.mark.parametrize("permits", [1, 2])
def test_one_wrong_result_among_many_is_found(falsify: Callable[[Operation], Operation | None], permits: int) -> None:
    """`falsify` returns the operation with a wrong result, or None if it cannot make this operation wrong."""
    history = CoreClients(Random(3), permits, lost=0.03).run(300)
    indexes = [i for i, o in enumerate(history) if o.ret is not None and falsify(o) is not None]
    index = indexes[min(10, len(indexes) - 1)]
    history[index] = falsify(history[index]) or history[index]
    assert check(history, Lock(permits)) is not None
