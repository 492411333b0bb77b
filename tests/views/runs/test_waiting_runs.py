"""A waiting run tells its present place and its earliest start, and the simulation bears them out."""

from peercron.core.apply import apply
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.model.policies import Concurrency, ForEach, Mode, Overlap
from peercron.core.model.pools import Rate
from peercron.core.model.resources import DeclaredPool
from peercron.core.model.triggers import AtTrigger, ManualTrigger
from peercron.overview.jobs.job_summaries import backlog_of
from peercron.views.jobs.explain import WAITS_EXPLAINED, explain
from peercron.views.jobs.schedule_simulator import simulate, simulated_cluster
from peercron.views.json_rows import instant, run_view
from peercron.views.runs.calls import call_view
from peercron.views.runs.waiting_runs import items_before_pool, reason_of_items, wait_of
from tests.core.builders import NOW, SECOND, cluster, definition, done, finished, job, place, put, started
from tests.core.pool_scenes import Scene

MINUTE = 60 * SECOND
BY_HAND = {"overlap": Overlap.ALLOW, "trigger": ManualTrigger()}


def pooled(size, rate=None, **changes):
    state = cluster("a")
    done(state, SetPool("api", size, rate=rate))
    put(state, pool="api", **BY_HAND, **changes)
    return state


def run(state, name="job", **params):
    run_id = done(state, RunJob(f"default/{name}", params=tuple(params.items()))).value
    if state.runs[run_id].live_attempt:
        done(state, started(state.runs[run_id]))
    return run_id


def test_runs_start_when_the_rate_was_said_to_allow_it():
    state = pooled(10, Rate(2, MINUTE))
    waits = [wait_of(state, state.runs[run(state)]) for _ in range(7)]
    assert waits[:2] == [None, None]
    assert {wait.code for wait in waits[2:]} == {"pool_rate"}
    assert explain(state, job(state))["why"][3] == "the last of them cannot start before 1970-01-01 00:19:40 UTC"
    events = simulate(state, from_ms=NOW, through_ms=NOW + 9 * MINUTE, run_ms=1)
    assert [event.at_ms for event in events] == [wait.earliest_ms for wait in waits[2:]]


def test_the_position_follows_urgent_and_cancelled_runs():
    state = pooled(10, Rate(1, MINUTE))
    put(state, "urgent", pool="api", priority=5, **BY_HAND)
    _, usual, urgent = run(state), run(state), run(state, "urgent")
    expected = {"pool": "api", "position": 2, "priority": 0, "earliest_start": instant(NOW + 2 * MINUTE)}
    assert run_view(state, state.runs[usual])["waits_for_pool"] == expected
    assert run_view(state, state.runs[urgent])["reason"].endswith("position 1 in its queue; priority 5")
    done(state, CancelRun(urgent))
    assert wait_of(state, state.runs[usual]).position == 1


def test_the_reason_follows_the_time_and_the_size():
    state = pooled(2, Rate(1, MINUTE))
    run(state)
    waiting = state.runs[run(state)]
    late = wait_of(state, waiting, NOW + MINUTE)
    assert (late.code, late.earliest_ms) == ("waits_for_grant", None)
    for size, earliest_ms in ((1, NOW + MINUTE), (0, None)):
        done(state, SetPool("api", size))
        assert run_view(state, waiting)["reason_code"] == "pool_full"
        assert wait_of(state, waiting).earliest_ms == earliest_ms


def keyed():
    state = cluster("a")
    put(state, lock="default/deploy", lock_per="site", params=(("site", "test"),), **BY_HAND)
    return state


def test_a_run_names_the_lock_of_its_value_and_its_present_holder():
    state = keyed()
    first, second, third = (run(state, site="eu") for _ in range(3))
    assert wait_of(state, state.runs[third]).sentence.endswith(f"held by run {first}")
    done(state, finished(state.runs[first]))
    place(state)
    expected = {"lock": "default/deploy.eu", "holder": f"run {second}"}
    assert run_view(state, state.runs[third])["waits_for_lock"] == expected


def test_only_the_first_awaited_locks_are_explained():
    state = keyed()
    for site in [*range(WAITS_EXPLAINED + 2)] * 3:
        run(state, site=str(site))
    why = explain(state, job(state))["why"]
    assert sum("like 1 more: waits for lock" in sentence for sentence in why) == WAITS_EXPLAINED
    assert any("2 more locks" in sentence for sentence in why)


def test_the_last_item_starts_when_the_rate_was_said_to_allow_it():
    state = pooled(10, Rate(2, MINUTE), queue="default/mail", concurrency=Concurrency(8))
    assert reason_of_items(state, job(state)) == ""
    for _ in range(7):
        done(state, PutItem("default", "mail", b"1"))
    assert explain(state, job(state))["why"][0].endswith("cannot start before 1970-01-01 00:19:40 UTC")
    *_, last = simulate(state, from_ms=NOW, through_ms=NOW + 9 * MINUTE, run_ms=1)
    assert instant(last.at_ms).startswith("1970-01-01T00:19:40")


def test_the_items_behind_the_first_of_their_group_count_too():
    state = pooled(10, Rate(1, MINUTE), queue="default/mail", concurrency=Concurrency(8))
    for _ in range(5):
        done(state, PutItem("default", "mail", b"1", group="a"))
    list(simulate(state, from_ms=NOW, through_ms=NOW + SECOND, run_ms=1))
    why = "\n".join(explain(state, job(state))["why"])
    assert "1 in flight, 3 behind" in why
    assert "the last one cannot start before 1970-01-01 00:20:40 UTC" in why
    *_, last = simulate(state, from_ms=NOW + SECOND, through_ms=NOW + 9 * MINUTE, run_ms=1)
    assert instant(last.at_ms).startswith("1970-01-01T00:20:40")


def test_only_a_call_that_its_pool_holds_up_names_the_pool():
    scene = Scene()
    scene.job("job", queue="default/job", concurrency=Concurrency(8))
    for delay_ms in (0, 0, 0, MINUTE):
        scene.do(PutItem("default", "job", b"1", delay_ms=delay_ms))
    views = [call_view(scene.state, "default/job", id_, NOW) for id_ in scene.state.items["default/job"]]
    assert ["pool api" in view.get("reason", "") for view in views] == [False, True, True, False]


def test_the_runs_of_other_jobs_delay_the_last_item():
    state = pooled(10, Rate(1, MINUTE))
    sender = put(state, "send", pool="api", queue="default/mail", concurrency=Concurrency(8), **BY_HAND)
    for _ in range(3):
        run(state)
        done(state, PutItem("default", "mail", b"1"))
    list(simulate(state, from_ms=NOW, through_ms=NOW, run_ms=1))
    assert reason_of_items(state, sender).endswith("00:21:40 UTC")
    *_, last = simulate(state, from_ms=NOW, through_ms=NOW + 9 * MINUTE, run_ms=1)
    assert instant(last.at_ms).startswith("1970-01-01T00:21:40")


def test_a_simulated_flow_has_parts_that_keep_to_the_rate():
    each = {"mode": Mode.PARALLEL, "for_each": ForEach("default/list", "files", "file"), "pool": "api"}
    jobs = (
        definition("list", trigger=AtTrigger(NOW + SECOND)),
        definition("convert", trigger=ManualTrigger(), after=("default/list",), **each),
        definition("publish", trigger=ManualTrigger(), after=("default/convert",)),
    )
    state = simulated_cluster(jobs, ("a",), NOW, pools=[DeclaredPool("api", 9, rate=Rate(1, MINUTE))])
    events = list(simulate(state, from_ms=NOW, through_ms=NOW + 9 * MINUTE, run_ms=1))
    assert [(event.at_ms - NOW) // MINUTE for event in events] == [0, 0, 1, 2, 2]
    assert events[-1].job == "default/publish"


def with_items(*priorities):
    state = pooled(4, Rate(1, MINUTE), queue="default/mail", concurrency=Concurrency(8))
    for priority in priorities:
        done(state, PutItem("default", "mail", b"1", priority=priority))
        list(simulate(state, from_ms=state.now_ms, through_ms=state.now_ms + 2, run_ms=1))
    return state


def test_the_last_item_follows_all_queued_runs_that_it_cannot_pass():
    state = with_items(0, 0, 0, 0, 5)
    assert reason_of_items(state, job(state)).endswith("00:20:40 UTC")
    *_, last = simulate(state, from_ms=state.now_ms, through_ms=NOW + 9 * MINUTE, run_ms=1)
    assert instant(last.at_ms).startswith("1970-01-01T00:20:40")
    state = with_items(0, 0, 5, 5)
    assert reason_of_items(state, job(state)).endswith("00:18:40 UTC")


def with_delayed_groups(*groups):
    state = pooled(0, queue="default/mail", concurrency=Concurrency(8))
    for group in groups:
        for delay_ms in (MINUTE, 0, 0):
            done(state, PutItem("default", "mail", b"1", group=group, delay_ms=delay_ms))
    return state


def test_items_behind_a_delayed_one_wait_for_their_group_and_not_for_the_pool():
    state = with_delayed_groups("a\n", "b")
    why = explain(state, job(state))["why"][0]
    assert why.startswith(r"2 items of group 'a\n' wait behind item ")
    assert why.endswith("which is delayed until 1970-01-01 00:17:40 UTC; 1 more group waits like this")
    assert reason_of_items(state, job(state)) == ""


def test_the_backlog_of_a_pool_has_the_items_that_are_no_runs_yet():
    state = with_items(*[0] * 10, 5)
    assert (len(state.pool_lines["api"]), items_before_pool(state, "api")) == (2, 8)
    backlog = backlog_of(state, job(state), NOW)
    assert (backlog["text"], backlog["earliest_start"]) == ("10 wait for pool api", instant(NOW + MINUTE))


def test_a_backlog_names_groups_and_locks():
    state = with_delayed_groups("a", "b")
    assert backlog_of(state, job(state), NOW)["text"] == "4 wait behind their groups"
    state = keyed()
    run(state, site="eu")
    assert backlog_of(state, job(state), NOW) is None
    run(state, site="eu")
    assert backlog_of(state, job(state), NOW)["text"] == "1 waits for lock deploy.eu"


def test_any_number_of_delayed_groups_is_counted():
    state = pooled(0, queue="default/mail", concurrency=Concurrency(8))
    for n in range(1_500):
        for delay_ms in (MINUTE - n, 0):
            apply(state, PutItem("default", "mail", b"1", group=str(n), delay_ms=delay_ms), NOW)
    backlog = backlog_of(state, job(state), NOW)
    assert backlog["text"] == "1,500 wait behind their groups"
    assert (backlog["earliest_start"], reason_of_items(state, job(state))) == (instant(NOW + MINUTE - 1_499), "")


def test_items_behind_a_delayed_one_do_not_postpone_the_estimate_for_the_others():
    state = with_items(0, 0, 5, 5)
    before = reason_of_items(state, job(state))
    for delay_ms in (60 * MINUTE, 0):
        apply(state, PutItem("default", "mail", b"1", group="a", delay_ms=delay_ms), state.now_ms)
    assert reason_of_items(state, job(state)) == before
