"""Requests in the background are repeated until a node answers, or until shortly after the client is closed."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from peercron.client import lock_holds
from peercron.client.lock_holds import CLOSE_TIMEOUT_S, RETRY_PAUSE_S, UnfinishedRequests
from peercron.errors import NoLeader, PeercronError, Refused
from tests.manual_time_loop import run_in_manual_time
from tests.polling import until


@pytest.mark.parametrize("answer", [None, Refused("stale_token", "released already")], ids=["done", "refused"])
async def test_a_request_is_sent_until_it_is_answered(
    answer: PeercronError | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lock_holds, "RETRY_PAUSE_S", 0)
    requests, sent = UnfinishedRequests(), 0

    async def send() -> None:
        nonlocal sent
        sent += 1
        if sent < 3:
            raise NoLeader
        if answer is not None:
            raise answer

    requests.add(send)
    await until(lambda: not requests._tasks)
    assert sent == 3


def test_a_request_in_flight_is_repeated_only_if_it_gets_no_answer() -> None:
    async def test() -> None:
        requests, repeated, errors = UnfinishedRequests(), list[str](), list[object]()
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))

        async def answer(error: PeercronError | None) -> None:
            await asyncio.sleep(1.0)
            if error is not None:
                raise error

        def repeat(name: str) -> Callable[[], Awaitable[None]]:
            async def send() -> None:
                repeated.append(name)

            return send

        for name, error in (("done", None), ("refused", Refused("stale_token", "why")), ("lost", NoLeader())):
            requests.finish(asyncio.ensure_future(answer(error)), repeat(name))
        cancelled = asyncio.ensure_future(answer(None))
        requests.finish(cancelled, repeat("cancelled"))
        cancelled.cancel()
        await asyncio.sleep(2.0)
        assert (repeated, list(requests._tasks), errors) == (["lost"], [], [])

    run_in_manual_time(test())


@pytest.mark.parametrize(("answer_s", "closed_s"), [(0.1, 0.1), (60.0, CLOSE_TIMEOUT_S)])
def test_a_closed_client_waits_a_moment_for_requests_in_flight(answer_s: float, closed_s: float) -> None:
    async def test() -> None:
        requests = UnfinishedRequests()
        request = asyncio.ensure_future(asyncio.sleep(answer_s))
        requests.finish(request, lambda: asyncio.sleep(0))
        await requests.close()
        assert (asyncio.get_running_loop().time(), request.done()) == (closed_s, True)
        assert request.cancelled() == (answer_s > closed_s)

    run_in_manual_time(test())


def test_a_closed_client_waits_only_a_moment_for_its_requests() -> None:
    async def test() -> None:
        requests, sent_s, loop = UnfinishedRequests(), list[float](), asyncio.get_running_loop()

        async def fail() -> None:
            sent_s.append(loop.time())
            raise NoLeader

        requests.add(fail)
        await asyncio.sleep(RETRY_PAUSE_S / 2)
        requests.at_close("lock", fail)
        await requests.close()
        assert loop.time() == RETRY_PAUSE_S / 2 + CLOSE_TIMEOUT_S
        await asyncio.sleep(9.0)
        assert sent_s == [0.0, RETRY_PAUSE_S / 2, RETRY_PAUSE_S]

    run_in_manual_time(test())
