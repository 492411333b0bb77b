"""The views name a disconnected attempt, and say when it moves."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.alerts.details import Context, details_of
from peercron.core.commands.members import ConfirmDown, ExpireSession, OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.model.alerts import Notice, NoticeKind
from peercron.core.model.policies import Guarantee, Mode, Overlap
from peercron.core.placement.shard_actions import live_shards
from peercron.views.jobs.explain import explain
from peercron.views.json_rows import instant, run_view
from peercron.views.runs.disconnected_attempts import disconnection, member_notes
from tests.core.builders import NOW, cluster, done, info, job, only_run, put, started

ADVICE = "if a is off, run `peercron member confirm-down a`"


def running_on_a(**keys):
    state = cluster("a", "b")
    done(state, SetPool("one", 1))
    put(state, nodes=("a",), **keys)
    done(state, RunJob("default/job"))
    (working,) = live_shards(state, only_run(state)) or [only_run(state)]
    done(state, replace(started(working), lost_after_ms=300_000))
    return state


def disconnected(**keys):
    state = running_on_a(**keys)
    done(state, ExpireSession("id-a", 1))
    return state


def test_a_run_stays_running_and_its_attempt_is_marked_until_it_is_adopted():
    state = disconnected()
    view = run_view(state, only_run(state))
    (attempt,) = view["attempts"]
    assert (view["state"], attempt["state"], attempt["disconnected"]) == ("running", "started", True)
    assert attempt["moves_at"] == instant(NOW + 306_000)
    assert "moves at 1970-01-01 00:21:46 UTC at the earliest" in view["reason"]
    done(state, OpenSession(info("a"), 2, ((view["id"], attempt["token"]),)))
    view = run_view(state, only_run(state))
    assert (view["reason"], "disconnected" in view["attempts"][0], list(member_notes(state))) == ("", False, [])


@pytest.mark.parametrize(
    ("after_ms", "when"),
    [(66_000, "in about 4m 0s"), (307_000, "in a few seconds"), (400_000, "about 5m 0s after the last election")],
)
def test_explain_says_first_when_the_attempt_moves(after_ms, when):
    state = disconnected()
    assert explain(state, job(state), NOW + after_ms)["why"][0] == (
        f"run {only_run(state).id}: a is unreachable: attempt 1 may still run there, and moves {when}; {ADVICE}"
    )


def test_a_run_that_is_not_repeated_is_not_said_to_move():
    state = disconnected(guarantee=Guarantee.AT_MOST_ONCE)
    assert "counts as lost at" in disconnection(state, only_run(state))
    done(state, CancelRun(only_run(state).id))
    assert "the cancel takes effect when the node returns" in disconnection(state, only_run(state))


def test_a_run_names_the_disconnected_attempt_of_its_shard():
    state = disconnected(mode=Mode.PARALLEL)
    assert f"attempt 1 of run {only_run(state).id}#0 may still run" in disconnection(state, only_run(state))


@pytest.mark.parametrize("keys", [{"lock": "default/db"}, {"pool": "one"}, {"overlap": Overlap.QUEUE_ALL}])
def test_a_waiting_run_names_the_attempt_that_holds_it_up(keys):
    state = running_on_a(**keys)
    holder, name = only_run(state), "job" if "overlap" in keys else "other"
    if name == "other":
        put(state, name, **keys)
    done(state, RunJob(f"default/{name}"))
    waiting = state.runs[state.live_runs[job(state, name).uid][-1]]
    assert disconnection(state, waiting) == ""
    done(state, ExpireSession("id-a", 1))
    assert f"attempt 1 of run {holder.id} may still run there" in run_view(state, waiting)["reason"]
    assert ADVICE in explain(state, job(state, name), NOW)["why"][0]


def test_the_alert_about_a_lost_node_lists_its_runs():
    state = disconnected()
    problem = state.problems["node_lost a"]
    notice = Notice(NoticeKind.OPENED, problem, NOW)
    assert f"  job, run {only_run(state).id}: moves at 1970-01-01 00:21 UTC" in "\n".join(
        details_of(state, Context(), notice, "").facts
    )
    done(state, ConfirmDown("id-a"))
    assert "confirm-down" not in "\n".join(details_of(state, Context(), notice, "").facts)
