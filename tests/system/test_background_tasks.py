from __future__ import annotations

import asyncio
import re
from pathlib import Path

import pytest

import peercron
from peercron.client.lock_holds import UnfinishedRequests
from peercron.system.background_tasks import Tasks, start_task

pytestmark = pytest.mark.usefixtures("idle_time")


async def die() -> None:
    raise RuntimeError("a fault")


def failures(caplog: pytest.LogCaptureFixture) -> list[tuple[str, str, str]]:
    return [(each.message, each.task, str(each.exc_info[1])) for each in caplog.records if each.exc_info]


async def test_a_task_that_dies_is_logged_while_its_owner_still_holds_it(caplog: pytest.LogCaptureFixture) -> None:
    task = start_task(die())
    await asyncio.wait([task])
    assert failures(caplog) == [("task_failed", "die", "a fault")]


async def test_a_task_that_dies_is_logged_once_and_the_others_go_on(caplog: pytest.LogCaptureFixture) -> None:
    tasks, never = Tasks(), asyncio.Event()
    waiting = tasks.start(never.wait())
    await asyncio.wait([tasks.start(die())])
    await tasks.wait(0)
    assert list(tasks) == [waiting]
    await tasks.close()
    assert (failures(caplog), len(tasks)) == ([("task_failed", "die", "a fault")], 0)


async def test_closing_cancels_in_the_order_of_the_start_and_waits_for_the_clean_up() -> None:
    tasks, ended = Tasks(), []

    async def work(number: int) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            ended.append(number)

    for number in range(20):
        tasks.start(work(number))
    await asyncio.sleep(0)
    await tasks.close()
    assert ended == list(range(20))


async def test_a_fault_in_a_request_of_the_client_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    requests = UnfinishedRequests()
    requests.add(die)
    await requests.close()
    assert failures(caplog) == [("task_failed", "_send_until_answered", "a fault")]


def test_no_module_has_a_set_of_tasks_of_its_own() -> None:
    own_set = re.compile(r"set\[asyncio\.Task|dict\[asyncio\.Task\[\w+\], None\]")
    paths = Path(peercron.__file__).parent.rglob("*.py")
    assert [path.name for path in paths if own_set.search(path.read_text("utf-8"))] == ["background_tasks.py"]
