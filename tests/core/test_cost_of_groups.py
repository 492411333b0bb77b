"""The backlog of a group costs nothing when a call starts or is cancelled. These tests count work, and not time."""

import pytest

from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.pools import SetPool
from peercron.core.model.message_queues import Item, QueueIndex
from peercron.core.model.policies import Concurrency
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.planner import Planner
from tests.core.builders import NOW, cluster, done, finished, put, started
from tests.core.test_cost_of_workers import lines_of


def lines_of_two_starts(backlog, pool):
    state, keys = cluster("a"), {"queue": "default/job", "concurrency": Concurrency(4), "pool": pool}
    done(state, SetPool("api", 2))
    put(state, trigger=ManualTrigger(), task=ClassTask("app:job"), **keys)
    for _ in range(backlog):
        done(state, PutItem("default", "job", b"{}", group="large", callee="app:job"))
    planner = Planner(state)

    def run_one_call_of_each_group():
        done(state, PutItem("default", "job", b"{}", group="small", callee="app:job"))
        for command in planner.plan(NOW):
            planner.settle(command, done(state, command))
        assert [item.group for item in state.items["default/job"].values() if item.token] == ["large", "small"]
        for run in [run for run in state.runs.values() if run.live_attempt]:
            done(state, started(run))
            done(state, finished(run))

    run_one_call_of_each_group()
    return lines_of(run_one_call_of_each_group)


@pytest.mark.parametrize("pool", ["", "api"])
def test_another_group_starts_in_the_next_plan_and_ten_times_the_backlog_costs_no_more(pool):
    assert lines_of_two_starts(1_000, pool) >= lines_of_two_starts(10_000, pool) > 0


def test_the_last_item_leaves_its_group_without_a_search():
    compared = []

    class Id(int):
        __hash__ = int.__hash__

        def __eq__(self, other):
            compared.append(other)
            return int(self) == int(other)

    items = {n: Item(Id(n), n, b"", False, "", 0, "g", NOW, 0) for n in range(1, 1_001)}
    index = QueueIndex(items, NOW)
    index.discard(items.pop(1_000), NOW)
    assert len(compared) < 5
    assert (index.first_of_group("g"), index.first_of_group("other"), index.behind) == (1, None, 998)
