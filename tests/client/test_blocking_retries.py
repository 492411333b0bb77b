"""The blocking client chooses a node and a timeout each time it sends a request.

Time is manual, and there are no connections.
"""

from __future__ import annotations

from typing import Any

import pytest

from peercron.client.blocking_connection import Answer, Connection, Upload
from peercron.client.request_encoding import Request
from peercron.clock import ManualClock
from peercron.errors import Busy, NoLeader, OutcomeUnknown, PeercronError, Unreachable

A, B, C = "http://a:1", "http://b:1", "http://c:1"
#: The time at the beginning of each test, in monotonic seconds.
START_S = 1_000.0
#: The answer of a node in a cluster that recognizes repeated writes.
OK = Answer(200, {"peercron-level": "2", "peercron-index": "7"}, b"{}")
#: The answer of a node in a cluster that does not recognize repeated writes.
#: The answer of a proxy that drops the headers of the node.
BARE = Answer(200, {}, b"{}")


class Nodes(Connection):
    """A connection to fake nodes. `answers`: address -> (seconds until the answer, answer or error)."""

    __slots__ = ("answers", "attempts", "headers")

    def __init__(self, answers: dict[str, tuple[float, Answer | PeercronError]]) -> None:
        clock = ManualClock(monotonic=START_S)
        super().__init__(tuple(answers), timeout_s=6.0, clock=clock, pause=clock.advance)
        self.answers = answers
        #: (seconds since START_S, address, method, timeout) of each attempt.
        self.attempts: list[tuple[float, str, str, float]] = []
        #: The headers of each attempt.
        self.headers: list[dict[str, str]] = []

    def _send(self, address: str, request: Request, timeout_s: float, answer_s: float | None = None) -> Answer:
        assert isinstance(self.clock, ManualClock)
        now_s = round(self.clock.monotonic() - START_S, 2)
        self.attempts.append((now_s, address, request.method, round(timeout_s, 2)))
        self.headers.append(dict(request.headers))
        delay_s, answer = self.answers[address]
        self.clock.advance(min(delay_s, timeout_s))
        if delay_s > timeout_s:
            raise Unreachable(f"{address} timed out")
        if isinstance(answer, PeercronError):
            raise answer
        return answer

    def ask(self, method: str = "GET", **given: Any) -> Answer | PeercronError:
        try:
            return self.request(method, "/v1/x", **given)
        except PeercronError as error:
            return error


def test_a_read_leaves_time_for_every_node() -> None:
    nodes = Nodes({A: (9.0, OK), B: (0.0, Unreachable("gone")), C: (0.5, OK)})
    assert nodes.ask() == OK
    assert nodes.attempts == [(0.0, A, "GET", 2.0), (2.0, B, "GET", 2.0), (2.0, C, "GET", 4.0)]


def test_a_request_that_waits_at_its_node_goes_to_one_that_has_answered() -> None:
    nodes = Nodes({A: (9.0, OK), B: (0.5, OK)})
    assert nodes.ask(answer_s=10.0) == OK
    assert nodes.attempts == [(0.0, A, "GET", 3.0), (3.0, B, "GET", 3.0), (3.5, B, "GET", 11.25)]


def test_a_write_is_repeated_with_its_key_and_the_index_from_before() -> None:
    nodes = Nodes({A: (1.0, OutcomeUnknown("a")), B: (0.0, OK)})
    nodes.answers[A] = (0.0, OK)
    first = nodes.ask("PUT")
    assert first == OK
    assert nodes.attempts == [(0.0, A, "GET", 3.0), (0.0, A, "PUT", 3.0)]
    key = nodes.headers[1].pop("Idempotency-Key")
    assert (len(key), nodes.headers[1]) == (32, {})


@pytest.mark.parametrize(
    ("status", "again", "attempts", "outcome"),
    [
        (OK, False, [(A, "GET"), (A, "PUT"), (B, "PUT")], Answer),
        (BARE, False, [(A, "GET"), (A, "PUT")], OutcomeUnknown),
        (BARE, True, [(A, "PUT"), (B, "PUT")], Answer),
    ],
)
def test_a_write_without_an_answer_is_repeated_only_if_that_is_harmless(
    status: Answer, attempts: list[tuple[str, str]], outcome: type, *, again: bool
) -> None:
    class Silent(Nodes):
        __slots__ = ()

        def _send(self, address: str, request: Request, timeout_s: float, answer_s: float | None = None) -> Answer:
            answer = Nodes._send(self, address, request, timeout_s)
            if request.method == "PUT" and address == A:
                raise OutcomeUnknown("no response")
            return answer

    nodes = Silent({A: (0.0, status), B: (0.0, status)})
    found = nodes.ask("PUT", again=again)
    assert isinstance(found, outcome)
    assert [(address, method) for _, address, method, _ in nodes.attempts] == attempts
    if isinstance(found, OutcomeUnknown):
        assert "asked no other node" in str(found)
    elif not again:
        assert nodes.headers[-1] == nodes.headers[-2] | {"Idempotency-Since": "7"}


@pytest.mark.parametrize(("again", "asked", "outcome"), [(False, [A], "a"), (True, [A, B, C], "b")])
def test_an_upload_without_an_answer_is_repeated_only_if_that_is_harmless(
    asked: list[str], outcome: str, *, again: bool
) -> None:
    nodes = Nodes({A: (0.0, OutcomeUnknown("a")), B: (0.0, OutcomeUnknown("b")), C: (0.0, Unreachable("c"))})
    with pytest.raises(OutcomeUnknown, match=outcome):
        nodes.upload("/v1/x", Upload(lambda: iter(()), 0), params=None, answer_s=1.0, again=again)
    assert [address for _, address, *_ in nodes.attempts] == asked


def test_an_unknown_outcome_is_reported_at_once_if_all_other_nodes_are_gone() -> None:
    nodes = Nodes({A: (0.0, OutcomeUnknown("a")), B: (0.0, Unreachable("b"))})
    assert isinstance(nodes.ask("PUT", again=True), OutcomeUnknown)
    assert len(nodes.attempts) == 2


def test_an_unknown_outcome_of_a_single_node_needs_no_explanation() -> None:
    assert str(Nodes({A: (0.0, OutcomeUnknown("a"))}).ask("PUT")) == "a"


def test_nodes_that_refuse_connections_are_asked_once() -> None:
    nodes = Nodes({A: (0.0, Unreachable("a")), B: (0.0, Unreachable("b"))})
    assert str(nodes.ask()) == "b"
    assert len(nodes.attempts) == 2


def test_busy_nodes_are_asked_until_the_time_is_up() -> None:
    nodes = Nodes({A: (1.0, Busy("why")), B: (0.0, Unreachable("b"))})
    assert str(nodes.ask()) == "why"
    assert [when_s for when_s, address, *_ in nodes.attempts if address == A] == [0.0, 1.1, 2.2, 3.3, 4.4]
    assert nodes.attempts[-1][:2] == (4.4, A), "a node needs time to say that it is busy"


def test_without_a_live_node_a_write_is_not_sent() -> None:
    nodes = Nodes({A: (0.0, Unreachable("a")), B: (0.0, Unreachable("b"))})
    assert isinstance(nodes.ask("PUT"), Unreachable)
    assert [method for *_, method, _ in nodes.attempts] == ["GET", "GET"]


def test_the_first_write_reserves_no_time_for_nodes_that_refuse_connections() -> None:
    nodes = Nodes({A: (0.0, Unreachable("refused")), B: (0.0, OK)})
    assert nodes.ask("PUT") == OK
    assert nodes.attempts == [(0.0, A, "GET", 3.0), (0.0, B, "GET", 6.0), (0.0, B, "PUT", 6.0)]


def test_a_node_without_a_leader_is_alive() -> None:
    nodes = Nodes({A: (9.0, OK), B: (0.0, NoLeader("why"))})
    assert isinstance(nodes.ask("PUT"), NoLeader)
    assert nodes.attempts[:3] == [(0.0, A, "GET", 3.0), (3.0, B, "GET", 3.0), (3.0, B, "PUT", 3.0)]
