"""Requests to the leader are answered locally or by message, repeated when an answer is lost, and end in time."""

from __future__ import annotations

import asyncio
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.clock import SystemClock
from peercron.errors import NoLeader, OutcomeUnknown, Refused
from peercron.node.leader import leader_requests
from peercron.node.leader.leader_requests import LeaderRequests
from peercron.system.service_steps import SEE_LOG, ServiceStep, advised, steps_of
from tests.manual_time_loop import run_in_manual_time
from tests.node.fake_consensus import Driver, driver
from tests.polling import until, until_idle

pytestmark = pytest.mark.usefixtures("idle_time")

#: Written out instead of imported, so that these tests fail if the code changes a value.
HANDLED_MAX = 64


class Stage:
    """One of two nodes. Its messages reach the other node only when the test calls `deliver`."""

    def __init__(self, name: str, leader: str | None = "a", clock: Any = None) -> None:
        self.driver: Driver = driver("a", "b")
        self.driver.replica.me, self.driver.replica.kernel.leader = name, leader
        self.handled: list[tuple[str, str, Any]] = []
        self.answer: Any = "yes"
        self.requests = LeaderRequests(self.driver, clock or SystemClock())  # type: ignore[arg-type]
        for request in ("admit", "remove"):
            self.requests.handle(request, partial(self.handle, request))

    async def handle(self, request: str, peer: str, body: Any) -> Any:
        self.handled.append((peer, request, body))
        if isinstance(self.answer, Exception):
            raise self.answer
        return self.answer

    async def deliver(self, other: Stage) -> None:
        """Deliver the next message to the other node, as soon as there is one."""
        mails = self.driver.replica.mails
        await until(lambda: mails)
        _, kind, body = mails.pop(0)
        other.requests.on_mail(self.driver.replica.me, kind, body)


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leader_requests, "PAUSE_S", 0.0)


async def test_the_leader_answers_its_own_request() -> None:
    a = Stage("a")
    assert await a.requests.ask("admit", 1, 5.0) == "yes"
    assert a.handled == [("a", "admit", 1)]


async def test_another_node_asks_by_message() -> None:
    a, b = Stage("a"), Stage("b")
    asking = asyncio.ensure_future(b.requests.ask("admit", 1, 5.0))
    await b.deliver(a)
    await a.deliver(b)
    assert await asking == "yes"
    assert a.handled == [("b", "admit", 1)]
    assert (a.driver.kicks, b.driver.kicks) == (1, 1)


@pytest.mark.parametrize("error", [Refused("conflict", "taken"), RuntimeError("a defect")])
async def test_a_refusal_reaches_the_sender(error: Exception) -> None:
    a, b = Stage("a"), Stage("b")
    a.answer = error
    asking = asyncio.ensure_future(b.requests.ask("admit", 1, 5.0))
    await b.deliver(a)
    await a.deliver(b)
    with pytest.raises(Refused) as caught:
        await asking
    assert caught.value.code == (error.code if isinstance(error, Refused) else "internal")


@pytest.mark.parametrize("stated", [(SEE_LOG,), ()])
async def test_a_refusal_has_the_steps_that_the_leader_sends(stated: tuple[ServiceStep, ...]) -> None:
    a, b = Stage("a"), Stage("b")
    a.answer = Refused("conflict", advised("restart it", *stated))
    asking = asyncio.ensure_future(b.requests.ask("admit", 1, 5.0))
    await b.deliver(a)
    await until(lambda: a.driver.replica.mails)
    _, kind, body = a.driver.replica.mails.pop()
    b.requests.on_mail("a", kind, body)
    with pytest.raises(Refused) as caught:
        await asking
    assert steps_of(caught.value) == stated


async def test_a_request_without_an_answer_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leader_requests, "REPEAT_S", 0.01)
    a, b = Stage("a"), Stage("b")
    asking = asyncio.ensure_future(b.requests.ask("admit", 1, 60.0))
    await until(lambda: len(b.driver.replica.mails) > 1)
    monkeypatch.setattr(leader_requests, "REPEAT_S", 60.0)
    late = b.driver.replica.mails.pop(0)
    b.driver.replica.mails.clear()
    a.requests.on_mail("b", late[1], late[2])
    await a.deliver(b)  # the late answer to the first request is ignored
    await b.deliver(a)
    await a.deliver(b)
    assert await asking == "yes"


async def test_each_request_gets_its_own_answer_once() -> None:
    a, b = Stage("a"), Stage("b")

    async def double(_: str, body: int) -> int:
        return 2 * body

    a.requests.handle("double", double)
    asked = [asyncio.ensure_future(b.requests.ask("double", number, 5.0)) for number in (1, 2)]
    for _ in asked:
        await b.deliver(a)
    answers = a.driver.replica.mails
    await until(lambda: len(answers) == 2)
    for _, kind, body in (*reversed(answers), *answers):  # each answer arrives twice, as after a repeated request
        b.requests.on_mail("a", kind, body)
    b.requests.repeat()
    assert await asyncio.gather(*asked) == [2, 4]


async def test_a_request_goes_to_the_next_leader() -> None:
    a, b = Stage("a"), Stage("b")
    a.answer = NoLeader()
    asking = asyncio.ensure_future(b.requests.ask("remove", "c", 60.0))
    await b.deliver(a)
    await a.deliver(b)
    b.driver.replica.kernel.leader = "b"
    assert await asking == "yes"
    assert b.handled == [("b", "remove", "c")]


async def test_a_request_is_sent_to_a_new_leader_at_once() -> None:
    """A request may renew a lease. The lease could end if the request was repeated only after REPEAT_S."""
    a, b = Stage("a"), Stage("b")
    asking = asyncio.ensure_future(b.requests.ask("admit", 1, 60.0))
    await until(lambda: b.driver.replica.mails)
    b.driver.replica.mails.clear()
    async with asyncio.timeout(leader_requests.REPEAT_S / 2):
        b.requests.repeat()
        await b.deliver(a)
        await a.deliver(b)
        assert await asking == "yes"


async def test_a_request_whose_leader_was_lost_may_have_been_carried_out() -> None:
    b = Stage("b")
    asking = asyncio.ensure_future(b.requests.ask("admit", 1, 0.1))
    await until(lambda: b.driver.replica.mails)
    b.driver.replica.kernel.leader = None
    b.requests.repeat()
    with pytest.raises(OutcomeUnknown):
        await asking


@pytest.mark.parametrize(("leader", "halt_reason"), [(None, None), ("a", "the disk is broken")])
async def test_a_node_without_a_leader_or_that_has_stopped_sends_no_request(
    leader: str | None, halt_reason: str | None
) -> None:
    b = Stage("b", leader)
    b.driver.halt_reason = halt_reason
    with pytest.raises(NoLeader):
        await b.requests.ask("admit", 1, 0.02)
    assert b.driver.replica.mails == []


async def test_without_an_answer_the_outcome_is_unknown() -> None:
    b = Stage("b")
    with pytest.raises(OutcomeUnknown):
        await b.requests.ask("admit", 1, 0.02)
    assert b.requests._pending == {}


async def test_the_number_of_handled_requests_is_limited() -> None:
    a, never, ended = Stage("a"), asyncio.Event(), list[object]()

    async def wait(_: str, body: object) -> None:
        try:
            await never.wait()
        finally:
            ended.append(body)

    a.requests.handle("admit", wait)
    for number in range(HANDLED_MAX + 5):
        a.requests.on_mail("b", "ask", (number, "admit", 1))
    assert len(a.requests._tasks) == HANDLED_MAX
    await asyncio.sleep(0)
    a.requests.close()
    await until(lambda: len(ended) == HANDLED_MAX)


async def test_an_unreadable_message_raises_an_error() -> None:
    with pytest.raises((TypeError, ValueError)):
        Stage("a").requests.on_mail("b", "ask", (1, 2))


async def test_an_unknown_request_of_a_newer_version_is_refused() -> None:
    with pytest.raises(Refused, match="does not know the request 'dance'"):
        await Stage("a").requests.ask("dance", None, 5.0)


async def test_an_answered_request_makes_room_for_another() -> None:
    a = Stage("a")
    for number in range(HANDLED_MAX + 5):
        a.requests.on_mail("b", "ask", (number, "admit", number))
        await until_idle()
    assert [body for _, _, body in a.handled] == list(range(HANDLED_MAX + 5))


@pytest.mark.parametrize(
    ("leaders", "requests", "error"),
    [
        ((None, None), 0, NoLeader),
        (("a", "a"), 3, OutcomeUnknown),
        (("a", None), 1, OutcomeUnknown),
        ((None, "a"), 2, OutcomeUnknown),
    ],
)
def test_a_request_is_repeated_until_its_time_is_up(
    monkeypatch: pytest.MonkeyPatch, leaders: tuple[str | None, str | None], requests: int, error: type[Exception]
) -> None:
    """The error says whether a leader may have carried out the request. `leaders`: the first, and the one after 1 s."""
    monkeypatch.setattr(leader_requests, "PAUSE_S", 0.05)

    async def ask() -> tuple[int, type[Exception] | None]:
        loop = asyncio.get_running_loop()
        b = Stage("b", leaders[0], SimpleNamespace(monotonic=loop.time))
        loop.call_later(1.0, setattr, b.driver.replica.kernel, "leader", leaders[1])
        with pytest.raises(Exception) as caught:  # noqa: PT011 - the caller checks the type
            await b.requests.ask("admit", 1, 2 * leader_requests.REPEAT_S + 0.5)
        assert loop.time() == pytest.approx(2 * leader_requests.REPEAT_S + 0.5, abs=0.1)
        return len(b.driver.replica.mails), caught.type

    assert run_in_manual_time(ask()) == (requests, error)
