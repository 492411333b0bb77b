"""While no process of the application can run a job, its slots wait, so that the latest of them runs."""

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import Fire
from peercron.core.model.policies import Misfire, MisfirePolicy, Overlap
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.planner.planner import Planner
from tests.core.builders import NOW, SECOND, cluster, done, put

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
    planner.follow_application(NOW, is_absent=True)
    assert fire_until(state, planner, 0, 4) == []
    assert planner.next_due_ms() is None
    if is_restarted:
        planner = Planner(state, leading_since_ms=NOW + 5 * SECOND)
    planner.follow_application(NOW + 5 * SECOND, is_absent=False)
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
        ("a", {"misfire": Misfire(window_ms=5_000)}),
    ],
)
def test_slots_do_not_wait_if_they_could_run_or_would_be_lost(members, keys):
    state = cluster(*members)
    put(state, **{"task": TASK, **keys})
    planner = Planner(state)
    planner.follow_application(NOW, is_absent=True)
    assert len(fire_until(state, planner, 0, 4)) == 4
