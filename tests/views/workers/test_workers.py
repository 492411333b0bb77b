"""Views of 2,000 workers and of a run on all of them stay short, and name workers that are gone."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from peercron.alerts.details import Context
from peercron.alerts.message import message_of
from peercron.core.commands.alerts import SetChannel
from peercron.core.commands.members import DrainMember, StopSession
from peercron.core.commands.runs import ExtendAttempt
from peercron.core.commands.workers import RemoveWorker
from peercron.core.feature_level import LEVEL
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.policies import Mode, Notify
from peercron.core.model.runs import AttemptState
from peercron.core.queries.runs.history_rows import named_nodes
from peercron.core.queries.runs.packed_runs import outcome_and_times
from peercron.doctor.cluster.jobs import of_full_nodes, of_job
from peercron.doctor.cluster.workers import TOKEN_NOTICE_MS, of_group
from peercron.metrics.cluster import worker_metrics
from peercron.views.jobs.explain import explain
from peercron.views.jobs.schedule_simulator import simulate, simulated_cluster
from peercron.views.json_rows import instant, run_view
from peercron.views.runs.history import history_view, row_of_run
from peercron.views.runs.shard_lines import group_lines
from peercron.views.workers.workers import missed_workers, state_of, worker_summary, worker_view
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    definition,
    done,
    finished,
    job,
    place,
    put,
    run_row,
    started,
)
from tests.core.fleet import LOCKED, add_fleet, end_patch, start_patch
from tests.core.worker_builders import digest_of, expiry, opening, run_on_workers, with_workers
from tests.views.listed_problems import findings


@pytest.fixture(scope="module")
def patched():
    """The state after a failed run on 2,000 workers, the run, and the explanation of its job while it ran."""
    state = cluster("a")
    add_fleet(state)
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    run_id = start_patch(state, notify=Notify(("ops",)))
    meanwhile = explain(state, job(state, "patch"))
    end_patch(state, run_id)
    return state, run_row(state, run_id), meanwhile


def test_a_run_of_2000_shards_has_counts_and_failures_by_error_line(patched):
    state, run, _ = patched
    view = run_view(state, run)
    summary = view["shard_summary"]
    assert summary["states"] == {"succeeded": 1955, "failed": 42, "lost": 2}
    assert [(each["reason"], each["error"], each["nodes"][0]) for each in summary["failures"][:2]] == [
        ("exit code 100", LOCKED, "web-0001"),
        ("exit code 1", "<node>: disk full", "web-0007"),
    ]
    assert sum(each["count"] for each in summary["failures"]) == 44
    assert ("lost", "the node is offline", 2) in [(e["state"], e["reason"], e["count"]) for e in summary["failures"]]
    assert summary["left_out_reasons"] == [{"reason": "the node is drained", "count": 1, "nodes": ["web-1999"]}]
    assert (len(view["shards"]), sum(shard["state"] != "succeeded" for shard in view["shards"])) == (64, 44)
    assert len(json.dumps(view)) < 50_000


def test_shards_that_share_a_worker_count_it_once():
    state = with_workers("w")
    run_id = run_on_workers(state, mode=Mode.PARALLEL, shards=5)
    while live := [run for run in state.runs.values() if run.live_attempt]:
        done(state, finished(live[0], AttemptState.FAILED, reason="no"))
        place(state)
    assert list(group_lines(run_view(state, run_row(state, run_id))["shard_summary"])) == [("5 failed", "no", "w")]


def test_runs_that_wait_for_a_full_group_are_reported():
    state = with_workers("w1", "w2", runs_max=1)
    for name in ("a1", "a2", "a3"):
        run_on_workers(state, name)
    place(state)
    (finding,) = filter(None, of_full_nodes(state, NOW))
    assert (finding.what.rpartition(": ")[2], "add workers" in finding.advice) == (
        "the workers of group web are full",
        True,
    )


def test_its_outcome_is_read_without_its_shards(patched):
    state, run, _ = patched
    (packed,) = state.ended_runs[run.job_uid]
    assert outcome_and_times(packed[:100]) == (run.state, run.created_ms, run.finished_ms)


def test_its_alert_is_one_short_message(patched):
    state, run, _ = patched
    text = message_of(state, "prod", "ops", state.notices["ops"], context=Context("", NOW)).text
    assert f"failed: exit code 100: {LOCKED} (web-0001, web-0051, web-0101 and" in text
    assert f"peercron run retry {run.id} --failed" in text
    assert "\x1b" not in text
    assert len(text.splitlines()) < 20


def test_its_history_row_names_32_nodes_and_failed_ones_first(patched):
    state, run, _ = patched
    row = row_of_run(state, run)
    names, others = named_nodes(row.nodes)
    assert (names[:4], len(names), others) == (["web-0001", "web-0007", "web-0008", "web-0051"], 32, 1997 - 32)
    assert row.nodes.endswith(",@web")


def test_the_explanation_groups_workers_by_reason(patched):
    *_, explanation = patched
    reasons = [(each["count"], each["reason"]) for each in explanation["workers"]]
    assert reasons == [(1997, ""), (2, "the node is offline"), (1, "the node is drained")]
    assert (len(explanation["why"]), len(explanation["nodes"])) == (3, 32)


def test_the_doctor_and_the_metrics_count_by_group(patched):
    state, *_ = patched
    assert [each.check for each in of_group(state, "web", NOW)] == ["workers_drained"]
    assert [each.what[:27] for each in findings(state) if each.check == "workers_lost"] == [
        "2 of 2,000 workers are lost"
    ]
    samples = [sample for metric in worker_metrics(state) for sample in metric.samples]
    assert [sample.value for sample in samples[:5]] == [1998, 0, 2, 1, 0]
    assert {sample.labels["group"] for sample in samples} == {"web"}


@pytest.mark.parametrize("ephemeral", [False, True])
def test_an_attempt_keeps_the_name_of_a_worker_that_is_gone(ephemeral):
    state = with_workers("w.example.org", ephemeral=ephemeral)
    run_id = run_on_workers(state)
    done(state, finished(state.runs[run_id]))
    done(state, expiry(state, "w.example.org.1"))
    if not ephemeral:
        done(state, RemoveWorker("w.example.org.1"))
    assert not state.workers
    assert run_view(state, run_row(state, run_id))["attempts"][0]["node"] == "w.example.org"


def test_a_disconnected_attempt_on_a_worker_names_the_command_for_workers():
    state = with_workers("w")
    run = state.runs[run_on_workers(state)]
    done(state, started(run))
    done(state, ExtendAttempt(run.id, attempt_of(run).token, 60_000))
    done(state, expiry(state, "w.1"))
    assert "`peercron worker confirm-down w`" in run_view(state, state.runs[run.id])["reason"]
    assert "`peercron worker confirm-down w`" in explain(state, job(state))["why"][0]
    assert "attempts_disconnected" in [each.check for each in findings(state)]
    assert worker_summary(state)["counts"]["disconnected"] == 1


def test_the_doctor_finds_jobs_that_no_worker_can_run():
    state = with_workers("w")

    def found(**keys):
        return [(each.severity.value, each.check) for each in of_job(state, put(state, **keys), NOW)]

    assert found(workers=("web",)) == []
    assert found(workers=("db",)) == [("warning", "job_without_workers")]
    assert found(workers=("db", "web")) == [("note", "job_without_workers")]
    assert found(workers=("web",), nodes=("x",)) == [("warning", "job_nowhere")]
    assert found(workers=("web",), nodes=("w", "x")) == [("note", "job_names_stranger")]
    done(state, DrainMember("w.1", drained=True))
    assert found(workers=("web",)) == [("warning", "job_without_workers")]


def test_the_doctor_finds_other_releases_and_tokens_that_ephemeral_workers_will_miss():
    state = with_workers("w")
    token = state.tokens[digest_of("web")]

    def checks():
        return [each.check for each in of_group(state, "web", NOW)]

    state.tokens[digest_of("web")] = replace(token, expires_ms=NOW + TOKEN_NOTICE_MS)
    assert checks() == []
    done(state, opening("e", ephemeral=True, version="9.9"))
    assert checks() == ["worker_versions", "worker_token_expires"]
    state.tokens[digest_of("web")] = replace(token, expires_ms=NOW + TOKEN_NOTICE_MS + 1)
    assert checks() == ["worker_versions"]
    del state.tokens[digest_of("web")]
    assert checks() == ["worker_versions", "worker_token_expires"]


def test_a_simulation_runs_jobs_on_workers():
    state = simulated_cluster((definition(workers=("web",)),), ("a",), NOW)
    events = list(simulate(state, from_ms=NOW, through_ms=NOW + 5 * SECOND, run_ms=10))
    assert {(each.what, each.node[:4]) for each in events} == {("starts", "web-")}
    assert len(events) >= 4


def test_a_misspelt_or_missing_group_is_pointed_out():
    state = with_workers("w")
    (finding,) = of_job(state, put(state, workers=("wbe",)), NOW)
    assert finding.advice.startswith("name another group (web)")
    for each, groups, is_told in ((state, (), True), (state, ("web",), False), (with_workers(), (), False)):
        why = explain(each, put(each, workers=groups))["why"]
        assert any("only on members" in sentence for sentence in why) == is_told


def test_the_history_counts_the_nodes_that_a_row_does_not_name(patched):
    state, run, _ = patched
    view = history_view(row_of_run(state, run), NOW)
    assert (len(view["nodes"]), view["more_nodes"]) == (32, 1997 - 32)


def test_a_worker_is_stopped_after_an_orderly_end_and_lost_after_any_other():
    state = with_workers("w1", "w2")
    assert state_of(state.workers["w1.1"]) == "online"
    done(state, StopSession("w1.1", 1))
    assert state_of(state.workers["w1.1"]) == "stopping"
    done(state, expiry(state, "w1.1"))
    done(state, expiry(state, "w2.1"), NOW + SECOND)
    assert state_of(state.workers["w1.1"]) == "stopped"
    assert [worker.info.name for worker in missed_workers(state, "web")] == ["w2"]
    lost = worker_view(state, state.workers["w2.1"])
    assert (lost["state"], lost["since"]) == ("lost", instant(NOW + SECOND))
    assert state_of(replace(state.workers["w2.1"], removed=True)) == "removed"


def test_the_view_of_a_worker_has_its_facts_and_its_load():
    state = with_workers("w", runs_max=4, dc="east", tags=(("disk", "ssd"),), version="1.0")
    run_on_workers(state)
    done(state, DrainMember("w.1", drained=True))
    assert worker_view(state, state.workers["w.1"]) == {
        "faults": [],
        "name": "w",
        "id": "w.1",
        "group": "web",
        "state": "online",
        "drained": True,
        "ephemeral": False,
        "since": instant(NOW),
        "running": 1,
        "disconnected": 0,
        "runs_max": 4,
        "dc": "east",
        "tags": {"disk": "ssd"},
        "version": "1.0",
        "level": LEVEL,
        "session": 1,
        "lease_ms": 15_000,
        "token": "web-hosts",
    }
