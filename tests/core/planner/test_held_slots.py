"""While no process of the application can run a job, its slots wait, so that the latest of them runs."""

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import Fire
from peercron.core.commands.members import ExpireSession, SetProcesses
from peercron.core.model.policies import Misfire, MisfirePolicy, Overlap
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.model.triggers import EveryTrigger
from peercron.core.planner.planner import Planner
from tests.core.builders import NOW, SECOND, cluster, done, info, put

TASK = ClassTask("shop:refresh")


def fire_until(state: ClusterState, planner: Planner, first: int, last: int) -> list[Fire]:
    """Plan at each of these seconds after NOW, and return the applied commands that have slots."""
    fires = []
    for now_ms in range(NOW + first * SECOND, NOW + last * SECOND + 1, SECOND):
        for command in planner.plan(now_ms):
            if isinstance(command, Fire):
                planner.settle(command, done(state, command, now_ms))
                fires.append(command)
    return [each for each in fires if each.slots]


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize("window_ms", [0, 60_000])
def test_the_latest_slot_runs_when_a_process_is_back(is_restarted, window_ms):
    state = cluster("a")
    put(state, task=TASK, misfire=Misfire(window_ms=window_ms))
    planner = Planner(state)
    planner.follow_application(is_absent=True)
    assert fire_until(state, planner, 0, 4) == []
    assert planner.next_due_ms() is None
    if is_restarted:
        planner = Planner(state, leading_since_ms=NOW + 5 * SECOND)
    planner.follow_application(is_absent=False)
    (fire,) = fire_until(state, planner, 5, 5)
    assert len(fire.slots) == 5
    assert [state.runs[each].slot_ms for each in state.live_runs[fire.job_uid]] == [fire.slots[-1]]
    assert fire.leaderless_through_ms >= fire.slots[-1], "the others are skipped, and raise no alert"


@pytest.mark.parametrize(
    ("members", "keys"),
    [
        ("ab", {}),
        ("a", {"task": CommandTask(("true",))}),
        ("a", {"overlap": Overlap.QUEUE_ALL}),
        ("a", {"misfire": Misfire(MisfirePolicy.SKIP)}),
    ],
)
def test_slots_do_not_wait_if_they_could_run_or_would_be_lost(members, keys):
    state = cluster(*members)
    put(state, **{"task": TASK, **keys})
    planner = Planner(state)
    planner.follow_application(is_absent=True)
    assert len(fire_until(state, planner, 0, 4)) == 4


def cluster_at(level: int, *names: str) -> ClusterState:
    state = cluster(*names)
    state.level = level
    return state


def attach(state: ClusterState, **processes: int) -> None:
    for name, count in processes.items():
        done(state, SetProcesses(info(name).id, 1, count), state.now_ms)


def live_slots(state: ClusterState) -> list[int]:
    return [run.slot_ms for run in state.runs.values()]


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize(
    ("members", "keys"),
    [("abc", {}), ("a", {"overlap": Overlap.QUEUE_ONE}), ("a", {"misfire": Misfire(window_ms=5_000)})],
)
def test_the_latest_slot_also_runs_with_several_members_queue_one_or_a_short_window(members, keys, is_restarted):
    state = cluster_at(5, *members)
    put(state, task=TASK, **keys)
    planner = Planner(state)
    attach(state, **dict.fromkeys(members, 0))
    planner.follow_application(is_absent=True)
    fire_until(state, planner, 0, 9)
    if is_restarted:
        planner = Planner(state, leading_since_ms=NOW + 10 * SECOND)
    attach(state, **{members[-1]: 1})
    planner.follow_application(is_absent=members != "a")
    (fire,) = fire_until(state, planner, 10, 10)
    assert (len(fire.slots), live_slots(state)) == (10, [fire.slots[-1]])
    assert fire.leaderless_through_ms >= fire.slots[-1], "the others are skipped, and raise no alert"


def test_a_reload_that_is_longer_than_the_window_costs_no_slot():
    state = cluster("a")
    put(state, task=TASK, trigger=EveryTrigger(60 * SECOND), misfire=Misfire(window_ms=1_000))
    planner = Planner(state)
    planner.follow_application(is_absent=True)
    fire_until(state, planner, 0, 0)
    (cursor,) = state.cursors.values()
    second = (cursor.next_ms - NOW) // SECOND
    fire_until(state, planner, 1, second + 10)
    planner.follow_application(is_absent=False)
    fire_until(state, planner, second + 11, second + 11)
    assert live_slots(state) == [cursor.next_ms]
    (later,) = fire_until(state, planner, second + 70, second + 70)
    assert later.held_since_ms == 0, "the window applies to the next slot again"


def test_slots_wait_only_while_a_node_that_could_run_them_is_online():
    state = cluster_at(5, "a", "b")
    put(state, task=TASK, nodes=("b",))
    planner = Planner(state)
    attach(state, b=0)
    assert fire_until(state, planner, 0, 2) == []
    done(state, ExpireSession(info("b").id, 1), state.now_ms)
    assert len(fire_until(state, planner, 3, 3)) == 1, "a waiting run shows that the node is missing"


def test_slots_do_not_wait_while_another_member_has_a_process():
    state = cluster_at(5, "a", "b")
    put(state, task=TASK)
    planner = Planner(state)
    attach(state, a=0)
    planner.follow_application(is_absent=True)
    assert len(fire_until(state, planner, 0, 4)) == 4
