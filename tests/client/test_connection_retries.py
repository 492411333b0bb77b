"""The asyncio client chooses a node and a timeout each time it sends a request.

Time is manual, and there are no connections.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from peercron.client.blocking_connection import Answer
from peercron.client.connection import AsyncConnection
from peercron.client.idempotency import STATUS
from peercron.client.request_encoding import Request
from peercron.errors import Busy, NoLeader, OutcomeUnknown, PeercronError, Refused, Unreachable
from tests.manual_time_loop import run_in_manual_time

A, B, C = "http://a:1", "http://b:1", "http://c:1"
OK = Answer(200, {}, b"{}")
#: The time when each request begins, in seconds of the event loop.
START_S = 1_000.0


class Connection(AsyncConnection):
    """A connection whose nodes answer as the test says.

    Args:
        addresses: addresses of the nodes.
        level: the cluster's feature level, if the client knows it before the first request. 0: unknown.
        answers: address -> (seconds until the answer, the answer or an error).
        token: the access token.
    """

    def __init__(
        self,
        addresses: list[str],
        level: int,
        answers: dict[str, tuple[float, Answer | PeercronError]],
        token: str = "",
    ) -> None:
        super().__init__(addresses, timeout_s=6.0, token=token)
        self.answers = answers
        #: (seconds since START_S, address, method, path, timeout, headers) of each attempt.
        self.attempts: list[tuple[float, str, str, str, float, dict[str, str]]] = []
        self.on_attempt: Callable[[Request], object] = lambda _: None
        self._record_progress(7, level)

    def check_loop(self) -> None:
        """Accept every event loop: each request of a test has its own, and there are no sockets."""

    async def _send(self, address: str, request: Request, timeout_s: float) -> Answer:
        now_s = round(asyncio.get_running_loop().time() - START_S, 2)
        self.attempts.append((now_s, address, request.method, request.path, round(timeout_s, 2), dict(request.headers)))
        self.on_attempt(request)
        delay_s, answer = self.answers[address]
        await asyncio.sleep(min(delay_s, timeout_s))
        if delay_s > timeout_s:
            answer = Unreachable(f"{address} timed out")
        if isinstance(answer, PeercronError):
            raise answer
        self._first = self.addresses.index(address)
        return answer

    def ask(self, method: str = "GET", **given: Any) -> Answer | PeercronError:
        async def ask() -> Answer | PeercronError:
            await asyncio.sleep(START_S)
            try:
                return await self.request(method, "/v1/x", **given)
            except PeercronError as error:
                return error

        return run_in_manual_time(ask())

    def places(self) -> list[tuple[float, str, float]]:
        """Return (start in seconds, address, timeout) of each attempt."""
        return [(when_s, address, timeout_s) for when_s, address, _, _, timeout_s, _ in self.attempts]


def test_a_read_leaves_time_for_every_node_and_the_next_one_begins_with_the_last() -> None:
    connection = Connection([A, B, C], 2, {A: (9.0, OK), B: (0.0, Unreachable("gone")), C: (0.5, OK)})
    assert connection.ask() == OK
    assert connection.places() == [(0.0, A, 2.0), (2.0, B, 2.0), (2.0, C, 4.0)]
    connection.attempts.clear()
    connection.ask()
    assert connection.places() == [(0.0, C, 2.0)]


def test_nodes_without_a_leader_are_asked_until_the_time_is_up() -> None:
    connection = Connection([A, B], 2, {A: (0.5, NoLeader("why")), B: (0.0, Unreachable("gone"))})
    found = connection.ask()
    assert (type(found), str(found)) == (NoLeader, "why")
    assert connection.places()[:4] == [(0.0, A, 3.0), (0.5, B, 5.5), (0.6, A, 5.4), (1.1, B, 4.9)]
    assert connection.places()[-1][0] <= 4.5, "a node needs time to say that there is no leader"


@pytest.mark.parametrize("error", [NoLeader("why"), OutcomeUnknown("why")])
def test_the_next_request_begins_after_a_node_that_has_failed(error: PeercronError) -> None:
    connection = Connection([A, B, C], 7, {A: (5.0, error), B: (0.0, OK), C: (0.0, OK)})
    for _ in range(2):
        connection.ask("PUT")
    assert [address for _, address, *_ in connection.attempts] == [A, B, B]


def test_a_request_may_wait_longer_at_its_node() -> None:
    connection = Connection([A], 2, {A: (15.0, OK)})
    assert connection.ask(answer_s=10.0) == OK
    assert connection.places() == [(0.0, A, 16.0)]


@pytest.mark.parametrize("error", [Refused("conflict", "no"), Refused("not_found", "no")])
def test_a_refusal_is_final(error: PeercronError) -> None:
    connection = Connection([A, B], 2, {A: (0.0, error), B: (0.0, OK)})
    assert connection.ask() is error
    assert len(connection.attempts) == 1


def test_a_write_is_repeated_with_its_key_and_the_index_from_before() -> None:
    connection = Connection([A, B, C], 2, {A: (1.0, OutcomeUnknown("a")), B: (0.0, Busy("b")), C: (0.0, OK)})
    assert connection.ask("PUT", headers={"If-Match": "1"}) == OK
    assert connection.places() == [(0.0, A, 3.0), (1.0, B, 2.5), (1.0, C, 5.0)]
    keys = {headers.pop("Idempotency-Key") for *_, headers in connection.attempts}
    assert [len(key) for key in keys] == [32]
    since = {"Idempotency-Since": "7", "If-Match": "1"}
    assert [headers for *_, headers in connection.attempts] == [{"If-Match": "1"}, since, since]


def test_an_unknown_outcome_stays_unknown() -> None:
    connection = Connection([A, B], 2, {A: (0.0, OutcomeUnknown("a")), B: (0.0, Unreachable("b"))})
    connection.on_attempt = lambda _: connection.answers.update(
        {A: (0.0, Unreachable("a"))} if connection.attempts[1:] else {}
    )
    assert isinstance(connection.ask("PUT"), OutcomeUnknown)


def test_the_first_write_goes_to_a_node_that_has_just_answered() -> None:
    connection = Connection([A, B, C], 0, {A: (9.0, OK), B: (0.0, NoLeader("why")), C: (0.0, OK)})
    assert connection.ask("PUT") == OK
    looked = [(address, method, path) for _, address, method, path, *_ in connection.attempts]
    assert looked == [
        (A, "GET", STATUS),
        (B, "GET", STATUS),
        (B, "PUT", "/v1/x"),
        (C, "PUT", "/v1/x"),
    ]


def test_the_first_write_reserves_no_time_for_nodes_that_refuse_connections() -> None:
    connection = Connection([A, B], 0, {A: (0.0, Unreachable("refused")), B: (0.0, OK)})
    assert connection.ask("PUT") == OK
    assert connection.places() == [(0.0, A, 3.0), (0.0, B, 6.0), (0.0, B, 6.0)]


def test_only_the_first_write_to_a_single_node_asks_for_the_level() -> None:
    connection = Connection([A], 0, {A: (0.0, OK)})
    connection.on_attempt = lambda _: connection._record_progress(7, 2)
    assert connection.ask("PUT") == connection.ask("PUT") == OK
    assert [path for _, _, _, path, *_ in connection.attempts] == ["/livez", "/v1/x", "/v1/x"]


def test_a_write_is_not_repeated_if_no_node_has_reported_a_level() -> None:
    connection = Connection([A, B], 0, {A: (0.0, OutcomeUnknown("a")), B: (0.0, OK)})
    assert isinstance(connection.ask("PUT"), OutcomeUnknown)
    assert [(address, path) for _, address, _, path, *_ in connection.attempts] == [(A, STATUS), (A, "/v1/x")]


def test_the_next_request_begins_after_a_skipped_node() -> None:
    connection = Connection([A, B, C], 2, dict.fromkeys((A, B, C), (0.0, OK)))
    connection.ask()
    connection.skip_node()
    connection.ask()
    connection.skip_node(C)
    connection.ask()
    connection.skip_node(A)
    connection.ask()
    assert [address for _, address, *_ in connection.attempts] == [A, B, A, B]


def test_each_request_has_the_access_token() -> None:
    connection = Connection([A, B], 0, {A: (0.0, OutcomeUnknown("a")), B: (0.0, OK)}, token="t")
    connection.ask("PUT")
    sent = [(path, headers["Authorization"]) for _, _, _, path, _, headers in connection.attempts]
    assert sent == [(STATUS, "Bearer t"), ("/v1/x", "Bearer t")]


def test_many_first_writes_look_for_a_live_node_once() -> None:
    connection = Connection([A, B], 0, {A: (9.0, OK), B: (1.0, OK)})

    async def write() -> None:
        await asyncio.gather(*[connection.request("PUT", "/v1/x") for _ in range(5)])

    run_in_manual_time(write())
    assert [path for _, _, _, path, *_ in connection.attempts].count(STATUS) == 2
    assert [address for _, address, method, *_ in connection.attempts if method == "PUT"] == [B] * 5
    assert connection._found is None
