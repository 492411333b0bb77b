"""Jobs with `workers`: where their runs go, how they wait, and how they roll over a group."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import DrainMember, OpenSession, StopSession, SuspectSession
from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.commands.workers import WorkerReport
from peercron.core.limits import SHARD_TAILS_KEPT, SHARDS_SHOWN_MAX
from peercron.core.model.event_log import EventLog
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, EndpointProbe, FileProbe, HealthReport
from peercron.core.model.policies import Concurrency, MaxFailures, Mode, Overlap, Retry, RetryOn
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ProbeTrigger
from peercron.core.placement.shard_actions import holder_of
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.runs.counted_shards import find_for_report, is_output_copied
from peercron.core.reasons import code_of, words
from peercron.core.reconciler.health_checks import assigned_checks
from tests.core.builders import attempt_of, complaint, definition, done, finished, info, place, put, run_row
from tests.core.invariants import violations
from tests.core.random_commands import CHECKS
from tests.core.test_random_workers import as_from_snapshot
from tests.core.worker_builders import busy_names, by_worker, expiry, hosts, opening, run_on_workers, with_workers

FAILED, SUCCEEDED = AttemptState.FAILED, AttemptState.SUCCEEDED


def finish(state, name, outcome=SUCCEEDED, **facts):
    """End the first attempt on the worker with this name, and place what can start then."""
    (held,) = [tokens for node_id, tokens in state.live_attempts.items() if name_of(state, node_id) == name]
    run = state.runs[next(iter(held))]
    done(state, by_worker(run, finished(run, outcome, **facts)))
    place(state)


def rolling(state, window, failures=0):
    limits = {"concurrency": Concurrency(per_job=window), "max_failures": MaxFailures(failures)}
    run_id = run_on_workers(state, mode=Mode.PARALLEL, **limits)
    place(state)
    return run_id


def shard_states(state, run_id):
    return {name_of(state, shard.member): shard.state.value for shard in run_row(state, run_id).ended}


@pytest.mark.parametrize(
    "keys",
    [
        {"mode": Mode.SLICE, "slice_ms": 10_000},
        {"mode": Mode.CONTEND},
        {"mode": Mode.PARALLEL, "sync": True},
        {"mode": Mode.TURNS},
        {"mode": Mode.STANDBY},
        {"checks": CHECKS[:1]},
        {"workers": ("web", "web")},
        {"workers": ("a b",)},
        {"workers": tuple(hosts(17))},
    ],
)
def test_keys_that_workers_cannot_serve_are_refused(keys):
    assert complaint(with_workers(), PutJob(definition(**{"workers": ("web",), **keys}))) == "workers"


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.PARALLEL, Mode.TURNS, Mode.STANDBY, Mode.CONTEND])
def test_a_job_without_workers_is_placed_as_if_there_were_none(mode):
    def members_of_attempts(state):
        done(state, OpenSession(info("b"), 1))
        state.index = 100
        run_on_workers(state, workers=(), mode=mode, overlap=Overlap.ALLOW)
        for _ in range(5):
            done(state, RunJob("default/job"))
            place(state)
        return state.runs, state.contests

    assert members_of_attempts(with_workers("p", "q")) == members_of_attempts(with_workers())


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.PARALLEL])
def test_a_run_waits_until_a_worker_of_its_group_comes(mode):
    state = with_workers("other", group="db")
    run_id = run_on_workers(state, mode=mode)
    assert words(state.runs[run_id].reason) == "no eligible worker of web is online"
    done(state, opening("p"))
    place(state)
    assert busy_names(state) == ["p"]


def test_a_filter_finds_its_one_worker_among_many():
    state = with_workers(*hosts(99))
    done(state, opening("far", dc="east"))
    run_on_workers(state, where="dc == 'east'")
    assert busy_names(state) == ["far"]


def test_runs_spread_over_all_groups_and_a_state_from_a_snapshot_places_them_alike():
    state = with_workers(*reversed(hosts(60)))
    for name in ("x", "y", "z"):
        done(state, opening(name, group="db"))
    run_on_workers(state, workers=("web", "db"), overlap=Overlap.ALLOW)
    other = as_from_snapshot(state)
    for _ in range(125):
        assert done(state, RunJob("default/job")) == done(other, RunJob("default/job"))
    assert state == other
    assert len(state.live_attempts) == 63
    assert max(map(len, state.live_attempts.values())) <= 3


def test_runs_wait_in_one_queue_of_the_group_and_start_in_order():
    state = with_workers("p", "q", runs_max=1)
    for name in "xy":
        run_on_workers(state, name, overlap=Overlap.QUEUE_ALL)
        done(state, RunJob(f"default/{name}"))
    waiting = [run_on_workers(state, name) for name in "vw"]
    assert {key: list(queue) for key, queue in state.worker_queues.items()} == {"@web": waiting}
    assert (code_of(state.runs[waiting[0]].reason), state.room_queues) == ("all_nodes_busy", {})
    finish(state, "p")
    assert list(state.live_attempts["p.1"]) == waiting[:1]


def test_a_run_that_waits_for_one_full_worker_does_not_hold_up_the_group():
    state = with_workers("p", runs_max=1)
    done(state, opening("q", dc="east", runs_max=1))
    for name in "abcdef":
        run_on_workers(state, name, where="dc == 'east'")
    run_on_workers(state, "first")
    second = run_on_workers(state, "second")
    finish(state, "p")
    assert list(state.live_attempts["p.1"]) == [second]


def test_a_retry_on_the_same_node_finds_it_in_a_large_group():
    state = with_workers(*hosts(200))
    run_on_workers(state, retry=Retry(5, base_ms=0, on=RetryOn.SAME_NODE))
    before = busy_names(state)
    for _ in range(5):
        finish(state, before[0], FAILED)
        assert busy_names(state) == before


def test_a_run_waits_for_the_full_worker_that_has_its_class():
    state = with_workers("p", "q", "r", runs_max=1)
    run_on_workers(state, "other", nodes=("p",))
    done(state, SuspectSession("r.1", 1))
    state.lacking["q.1"] = ("a:B",)
    run_id = run_on_workers(state, task=ClassTask("a:B"))
    finish(state, "p")
    assert [attempt.member for attempt in state.runs[run_id].attempts] == ["p.1"]


def test_a_rolling_run_goes_by_names_within_its_window_and_stops_at_its_budget():
    state = with_workers(*"fedcbg")
    run_id = rolling(state, 2, failures=1)
    for name, outcome, then in (("c", FAILED, "bd"), ("b", SUCCEEDED, "de"), ("e", FAILED, "d"), ("d", SUCCEEDED, "")):
        finish(state, name, outcome)
        assert "".join(busy_names(state)) == then
        assert violations(state) == []
    assert run_row(state, run_id).state is RunState.FAILED
    assert [name for name, each in shard_states(state, run_id).items() if each == "skipped"] == ["f", "g"]


def test_shards_that_share_a_lock_start_in_the_order_of_their_hosts():
    state = with_workers(*hosts(12))
    run_on_workers(state, mode=Mode.PARALLEL, lock="default/m")
    place(state)
    for name in hosts(12):
        assert busy_names(state) == [name]
        finish(state, name)


def test_an_offline_worker_counts_against_the_budget_and_others_are_only_left_out():
    state = with_workers("drained", "off", "p")
    done(state, opening("replica", ephemeral=True))
    for command in (DrainMember("drained.1"), expiry(state, "off.1"), StopSession("replica.1", 1)):
        done(state, command)
    run_id = rolling(state, 1, failures=1)
    finish(state, "p")
    run = run_row(state, run_id)
    assert (run.state, shard_states(state, run_id)) == (RunState.SUCCEEDED, {"off": "lost", "p": "succeeded"})
    assert [name for name, _ in run.absent] == ["drained", "replica"]
    assert all(name in words(run.reason) for name in ("off", "drained", "replica"))


def test_with_too_many_workers_offline_no_shard_starts():
    state = with_workers("p", "q")
    done(state, expiry(state, "q.1"))
    run = run_row(state, rolling(state, 1))
    assert (run.state, run.tries) == (RunState.FAILED, ())


def test_a_worker_that_goes_before_its_turn_is_judged_as_at_the_start():
    state = with_workers("b", "c", "e", "f")
    done(state, opening("d", ephemeral=True))
    run_id = rolling(state, 1, failures=1)
    for command in (DrainMember("c.1"), expiry(state, "d.1"), expiry(state, "e.1")):
        done(state, command)
    finish(state, "b")
    finish(state, "f")
    assert list(shard_states(state, run_id).values()) == ["succeeded", "skipped", "skipped", "lost", "succeeded"]
    assert run_row(state, run_id).state is RunState.SUCCEEDED


def test_without_a_budget_the_outcome_names_the_offline_worker():
    state = with_workers("p", "off")
    done(state, expiry(state, "off.1"))
    run_id = run_on_workers(state, mode=Mode.PARALLEL)
    finish(state, "p")
    assert "off" in words(run_row(state, run_id).reason)


def test_a_retry_of_the_failed_shards_reaches_a_reinstalled_host():
    state = with_workers("p", "q", "r")
    done(state, expiry(state, "r.1"))
    run_id = rolling(state, 3, failures=1)
    finish(state, "p")
    finish(state, "q", FAILED)
    done(state, opening("r", suffix="2"))
    again = str(done(state, RunJob("default/job", again=run_id, failed_only=True)).value)
    place(state)
    assert list(state.live_attempts) == ["q.1", "r.2"]
    for name in "qr":
        finish(state, name)
    assert run_row(state, again).state is RunState.SUCCEEDED


def test_a_cancel_ends_waiting_shards_and_waits_for_running_ones():
    state = with_workers("p", "q", "r")
    run_id = rolling(state, 1)
    done(state, CancelRun(run_id))
    assert shard_states(state, run_id) == {"q": "cancelled", "r": "cancelled"}
    finish(state, "p", AttemptState.CANCELLED)
    assert (run_row(state, run_id).state, state.shard_counts) == (RunState.CANCELLED, {})


def test_the_token_of_an_attempt_finds_its_shard_only_in_its_own_run():
    state = with_workers("p", "q")
    first, second = (run_on_workers(state, name, mode=Mode.PARALLEL) for name in "xy")
    place(state)
    token = attempt_of(state.runs[f"{first}#1"]).token
    assert (holder_of(state, first, token), holder_of(state, second, token)) == (f"{first}#1", second)


@pytest.mark.parametrize(("count", "is_small"), [(SHARDS_SHOWN_MAX, True), (SHARDS_SHOWN_MAX + 1, False)])
def test_only_a_small_run_copies_all_outputs_and_takes_late_reports(count, is_small):
    names = hosts(count)
    state = with_workers(*names)
    shard_id = f"{rolling(state, 0)}#0"
    for name in names:
        finish(state, name)
    assert is_output_copied(state, shard_id, SUCCEEDED) == is_small
    assert (find_for_report(state, shard_id) is not None) == is_small


def test_a_large_run_keeps_few_tails_and_one_result_and_only_failures_are_events():
    names = hosts(80)
    state = with_workers("away", *names)
    done(state, expiry(state, "away.1"))
    state.event_log = EventLog(state.index)
    run_id, copied = rolling(state, 0, failures=99), []
    for n, name in reversed(list(enumerate(names, 1))):
        outcome = FAILED if n % 2 else SUCCEEDED
        finish(state, name, outcome, output_tail="out", result=f'{{"n":{n}}}')
        copied += [n] * is_output_copied(state, f"{run_id}#{n}", outcome)
    run = run_row(state, run_id)
    assert [shard.n for shard in run.ended if any(each.output_tail for each in shard.attempts)] == copied
    assert copied == list(range(79, 0, -2))[:SHARD_TAILS_KEPT]
    assert [attempt.result for attempt in run.tries if attempt.result] == [run.tries[-1].result] == ['{"n":80}']
    events = state.event_log.after(state.event_log.floor)
    assert {event.what for event in events if "#" in str(dict(event.facts).get("run"))} == {"failed"}


def test_the_members_probe_an_endpoint_for_the_workers():
    state = with_workers("p")
    check = Check(TRIGGER_CHECK, EndpointProbe("db", 1))
    uid = put(state, trigger=ProbeTrigger(check), workers=("web",), nodes=("p",), checks=()).uid
    assert [each.check for each in assigned_checks(state, "id-a")] == [check]
    for well in (False, True):
        done(state, ReportHealth("id-a", 1, (HealthReport(uid, TRIGGER_CHECK, "id-a", well, ""),)))
    assert busy_names(state) == ["p"]


def test_a_file_on_a_worker_starts_the_job_there():
    state = with_workers(*hosts(50))
    uid = put(state, trigger=ProbeTrigger(Check(TRIGGER_CHECK, FileProbe("/in"))), workers=("web",)).uid
    assert assigned_checks(state, "id-a") == []
    report = HealthReport(uid, TRIGGER_CHECK, "h0007.1", False, "")
    for each in (report, replace(report, well=True)):
        done(state, WorkerReport("h0007.1", 1, ReportHealth("h0007.1", 1, (each,))))
    assert busy_names(state) == ["h0007"]
