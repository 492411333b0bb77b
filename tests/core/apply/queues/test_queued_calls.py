"""A call that is shown as queued can be cancelled, and gives way to a more urgent one, whatever its run waits for."""

from dataclasses import replace
from random import Random

import pytest

from peercron.core.commands.jobs import PauseJob, PutJob
from peercron.core.commands.locks import AcquireLock, ReleaseLock
from peercron.core.commands.message_queues import CancelItem, PutItem, RescheduleItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, Checkpoint, PinRun
from peercron.core.model.locks import Claim
from peercron.core.model.policies import Concurrency, FlowPolicy, Mode, Overlap, Require, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.queries.pools.capacity import has_room_for
from peercron.core.queries.queues.call_retries import progress_of
from peercron.views.runs.calls import call_view
from tests.core.builders import SECOND, done, finished, job, outcomes
from tests.core.pool_scenes import Scene

Q, LOCK = ("default", "q"), {"lock": "default/m"}
#: The keys of a job whose calls run one at a time, although it takes further ones from its queue.
WAITS = {
    "lock": LOCK,
    "lock_per": {**LOCK, "lock_per": "site", "params": (("site", "a"),)},
    "lock and pool": {**LOCK, "pool": "wide"},
    "pool": {"pool": "api"},
    "flow": {"flow": FlowPolicy(Overlap.QUEUE_ALL)},
    "node": {},
}


def call(number, **keys):
    return PutItem(*Q, b"%d" % number, **{"key": str(number), "callee": "shop:f"} | keys)


def scene_with(wait, per_node=4, level=7, **keys):
    scene = Scene(level=level, **({"runs_max": 1} if wait == "node" else {}))
    scene.do(SetPool("wide", 9))
    usual = {"pool": "", "task": ClassTask("shop:f"), "queue": "default/q", "concurrency": Concurrency(per_node)}
    scene.job("f", **usual | WAITS[wait] | keys)
    return scene


def hold_lock(scene):
    """Return the command that releases the lock."""
    token = scene.do(AcquireLock("default", "m", Claim("me", 3_600_000, "request")))
    return ReleaseLock("default", "m", token)


def end_attempt(scene, outcome):
    (run,) = scene.live
    token = run.live_attempt.token
    scene.do(AttemptStarted(run.id, token, scene.now_ms), Checkpoint(run.id, token, b"[7]"))
    scene.do(AttemptFinished(run.id, token, outcome, scene.now_ms, 1, "it went wrong"))
    return run


def status(scene, id_):
    return call_view(scene.state, "default/q", id_, scene.now_ms)["status"]


@pytest.mark.parametrize("wait", WAITS)
def test_each_queued_call_can_be_cancelled(wait):
    scene = scene_with(wait)
    scene.job("on-failure", after=("default/f",), require=Require.ANY_FAILED, pool="")
    ids = [scene.do(call(n)) for n in range(4)]
    assert [status(scene, id_) for id_ in ids] == ["running", "queued", "queued", "queued"]
    assert [scene.do(CancelItem(*Q, id_)) for id_ in ids[:3]] == [None, *ids[1:3]]
    assert scene.work_off() == ["0", "3"]
    assert [status(scene, id_) for id_ in ids] == ["succeeded", "cancelled", "cancelled", "succeeded"]
    assert (scene.state.problems, scene.state.locks, scene.state.flows) == ({}, {}, {})


@pytest.mark.parametrize("wait", WAITS)
def test_each_queued_call_can_be_rescheduled(wait):
    scene = scene_with(wait)
    assert scene.do(*map(call, range(3)), RescheduleItem(*Q, key="1", delay_ms=SECOND))
    assert scene.work_off() == ["0", "2"]
    scene.wait(SECOND)
    assert [(each.key, each.attempts) for each in scene.state.items["default/q"].values()] == [("1", 1)]
    assert scene.work_off() == ["1"]


@pytest.mark.parametrize("per_node", [1, 2, 4, 9])
@pytest.mark.parametrize("wait", WAITS)
def test_the_more_urgent_call_goes_first(wait, per_node):
    scene = scene_with(wait, per_node)
    scene.do(*map(call, range(5)), call(50, priority=5), call(90, priority=9), call(51, priority=5))
    assert scene.work_off() == ["0", "90", "50", "51", "1", "2", "3", "4"]


def test_an_urgent_call_takes_the_turn_of_its_job_at_a_lock_and_cancels_no_run():
    scene = scene_with("lock", 1)
    scene.job("other", pool="", **LOCK)
    release = hold_lock(scene)
    scene.do(call(1))
    scene.run("other")
    scene.wait(SECOND)
    scene.do(call(9, priority=1), release)
    assert scene.live[0].slot_ms == scene.now_ms, "`ctx.slot` is not before the call"
    assert scene.work_off() == ["9", "other", "1"]
    assert set(outcomes(scene.state, "f").values()) == {"succeeded"}


def test_a_group_keeps_its_order_and_goes_on_after_a_cancel():
    scene = scene_with("lock")
    release = hold_lock(scene)
    scene.do(call(1, group="g"), call(2, group="g"), call(3, group="g", priority=9), call(4), call(5, priority=5))
    assert scene.do(CancelItem(*Q, key="1"))
    scene.do(release)
    assert scene.work_off() == ["5", "2", "3", "4"]


@pytest.mark.parametrize(("priority", "order"), [(1, ["1", "2"]), (-1, ["2", "1"])])
def test_a_retry_keeps_its_progress_in_another_run(priority, order):
    scene = scene_with("lock", retry=Retry(1, base_ms=SECOND, jitter=False))
    scene.do(call(1, priority=priority))
    first, release = end_attempt(scene, AttemptState.FAILED), hold_lock(scene)
    scene.do(call(2, delay_ms=0 if priority > 0 else 2 * SECOND))
    scene.wait(2 * SECOND)
    scene.do(release)
    for label in order:
        (run,) = scene.live
        progress = progress_of(scene.state, run)
        seen = (scene.label(run), run.checkpoint, progress and progress.first_run_id)
        assert seen == (("1", b"[7]", first.id) if label == "1" else ("2", b"", None))
        scene.do(finished(run))


def test_a_call_that_waits_after_a_loss_can_be_cancelled():
    scene = scene_with("lock")
    id_ = scene.do(call(1))
    end_attempt(scene, AttemptState.LOST)
    assert (status(scene, id_), scene.do(CancelItem(*Q, id_))) == ("queued", id_)
    assert (scene.state.runs, scene.state.item_bytes, scene.state.call_results[id_].tries.nodes) == ({}, 0, ("a",))


def test_a_call_that_is_rescheduled_after_a_loss_keeps_its_progress_and_its_node():
    scene = scene_with("lock")
    id_ = scene.do(call(1, has_one_run=True))
    first = end_attempt(scene, AttemptState.LOST)
    scene.do(PinRun(first.id, first.live_attempt.token))
    assert scene.do(RescheduleItem(*Q, id_, delay_ms=60 * SECOND))
    scene.wait(60 * SECOND)
    (run,) = scene.live
    assert (run.checkpoint, progress_of(scene.state, run).first_run_id, run.stays_on) == (b"[7]", first.id, "id-a")


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.QUEUE])
def test_the_item_of_a_command_can_be_cancelled_in_the_pause_before_a_retry(mode):
    scene = Scene()
    scene.job("f", pool="", queue="default/q", concurrency=Concurrency(1), retry=Retry(1), mode=mode)
    scene.do(call(1))
    end_attempt(scene, AttemptState.FAILED)
    assert scene.do(CancelItem(*Q, key="1"))
    assert (scene.state.runs, scene.state.items) == ({}, {})


def test_a_waiting_slot_of_mode_queue_ends_with_its_cancelled_item():
    scene = scene_with("lock", mode=Mode.QUEUE)
    hold_lock(scene)
    assert scene.do(CancelItem(*Q, key=scene.run("f")))
    assert (list(outcomes(scene.state, "f").values()), scene.state.lock_waiters) == (["cancelled"], {})


def test_the_flow_behind_a_cancelled_call_goes_on_beside_an_older_run():
    scene = scene_with("lock")
    scene.do(call(0))
    scene.do(PutJob(replace(job(scene.state, "f").definition, **WAITS["flow"])))
    scene.do(call(1), call(2), CancelItem(*Q, key="1"))
    assert scene.work_off() == ["0", "2"]


@pytest.mark.parametrize("command", [CancelItem(*Q, key="1"), RescheduleItem(*Q, key="1", delay_ms=SECOND)])
def test_the_next_run_does_not_start_with_the_call_that_is_taken_back(command):
    scene = scene_with("flow", **LOCK)
    release = hold_lock(scene)
    scene.do(call(1), call(2))
    done(scene.state, release, scene.now_ms)  # the leader has not yet placed the first run
    assert scene.do(command)
    assert scene.work_off() == ["2"]


def test_a_slot_of_mode_queue_is_rescheduled_in_the_pause_before_a_retry():
    scene = scene_with("lock", mode=Mode.QUEUE, retry=Retry(1))
    run_id = scene.run("f")
    end_attempt(scene, AttemptState.FAILED)
    assert scene.do(RescheduleItem(*Q, key=run_id))
    assert [run.id for run in scene.live] == [run_id]


def test_calls_do_not_circle_between_the_queues_of_a_free_lock_and_a_free_node():
    scene = scene_with("node", 16, **LOCK)
    scene.job("busy", pool="")
    scene.run("busy")
    scene.do(*map(call, range(6)))
    release = hold_lock(scene)
    scene.do(*map(call, range(6, 16)))
    done(scene.state, release, scene.now_ms)
    scene.do(finished(scene.live[0]))
    assert scene.work_off() == list(map(str, range(16)))


@pytest.mark.parametrize("level", [6, 7])
def test_the_first_waiter_of_a_lock_passes_the_queue_of_a_node_from_level_7_on(level):
    scene = scene_with("lock", 1, level)
    hold_lock(scene)
    scene.do(call(0))
    (run_id,), (member_id,) = scene.state.runs, scene.state.members
    waiting = replace(scene.state, room_queues={member_id: {"another run": 1}})
    assert has_room_for(waiting, run_id, member_id) is (level == 7)


def test_a_paused_job_takes_no_urgent_call():
    scene = scene_with("lock", 1)
    release = hold_lock(scene)
    scene.do(call(1), PauseJob("default/f"), call(9, priority=1), release)
    assert scene.work_off() == ["1"]


def test_an_urgent_call_of_another_function_gets_no_run_of_this_one():
    scene = scene_with("lock", 1)
    release = hold_lock(scene)
    scene.do(call(1), replace(call(9, priority=1), callee="blog:f"), release)
    assert scene.work_off() == ["1"]


def test_at_level_6_a_call_stays_with_its_run():
    scene = scene_with("lock", level=6)
    scene.do(call(0), call(1), call(9, priority=1))
    assert scene.do(CancelItem(*Q, key="1")) is None
    assert scene.work_off() == ["0", "1", "9"]


@pytest.mark.parametrize("wait", WAITS)
def test_calls_start_in_the_order_of_a_plain_queue(wait):
    for seed in range(8):
        dice, waiting = Random(seed), []
        scene = scene_with(wait, dice.choice((1, 3, 9)))
        scene.do(call(0))
        for number in range(1, 30):
            waiting.append((-(priority := dice.randrange(3)), number))
            scene.do(call(number, priority=priority))
            if dice.random() < 0.2:
                assert scene.do(CancelItem(*Q, key=str(waiting.pop(dice.randrange(len(waiting)))[1])))
            elif dice.random() < 0.5:
                waiting.sort()
                scene.do(finished(scene.live[0]))
                assert scene.running == [str(waiting.pop(0)[1])], seed


def test_a_call_says_that_it_waits_for_an_earlier_flow():
    scene = scene_with("flow")
    scene.do(call(0))
    view = call_view(scene.state, "default/q", scene.do(call(1)), scene.now_ms)
    assert view["reason"] == "waits until earlier flows of the job have ended"
