"""Sessions: when one opens, and what happens to the runs of a member whose session ends."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import NEVER_STARTED, CancelRun, PlaceRun
from peercron.core.limits import ADDRESS_LENGTH_MAX, ATTEMPTS_MAX, MEMBERS_MAX, NAME_LENGTH_MAX, TAGS_MAX
from peercron.core.model.event_log import EventLog
from peercron.core.model.policies import Guarantee, Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.reasons import coded, words
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    complaint,
    done,
    entries,
    finished,
    fired,
    info,
    job,
    node_of,
    only_run,
    outcomes,
    put,
    refused,
    started,
)

SLOT = NOW + SECOND


def running(*names: str, guarantee: Guarantee = Guarantee.AT_LEAST_ONCE) -> ClusterState:
    """Return a cluster of these nodes with one running run of one job."""
    state = cluster(*names)
    put(state, guarantee=guarantee)
    fired(state, SLOT)
    return state


def expire(state: ClusterState, name: str) -> None:
    done(state, ExpireSession(f"id-{name}", state.members[f"id-{name}"].session))


def test_a_session_opens_again_only_with_a_larger_number() -> None:
    state = cluster("a")
    done(state, OpenSession(info("a"), 5))
    assert refused(state, OpenSession(info("a"), 4)) is Refusal.STALE_SESSION
    expire(state, "a")
    assert refused(state, OpenSession(info("a"), 5)) is Refusal.STALE_SESSION
    assert done(state, OpenSession(info("a"), 6)).value == 6


def test_opening_the_same_session_twice_changes_nothing() -> None:
    state = running("a")
    done(state, OpenSession(info("a"), 1))
    assert attempt_of(only_run(state)).n == 1
    assert refused(state, OpenSession(info("a", dc="fra"), 1)) is Refusal.CONFLICT


def test_a_member_with_a_wiped_data_directory_is_refused() -> None:
    state = ClusterState()
    done(state, OpenSession(info("a", incarnation="first"), 1))
    assert refused(state, OpenSession(info("a", incarnation="second"), 2)) is Refusal.WIPED
    assert state.members["id-a"].session == 1
    done(state, OpenSession(info("a", incarnation="first"), 2))


def test_an_incarnation_is_kept_once_it_is_known() -> None:
    state = cluster("a")
    done(state, OpenSession(info("a", incarnation="first"), 2))
    done(state, OpenSession(info("a"), 3))
    assert state.members["id-a"].info.incarnation == "first"
    assert done(state, OpenSession(info("a"), 3)).value == 3
    assert refused(state, OpenSession(info("a", incarnation="second"), 4)) is Refusal.WIPED


def test_a_name_belongs_to_one_member() -> None:
    state = cluster("a")
    assert refused(state, OpenSession(info("a", id="other"), 1)) is Refusal.CONFLICT
    done(state, OpenSession(info("a2", id="id-a"), 2))
    done(state, OpenSession(info("a", id="other"), 1))
    assert [member.info.name for member in state.members.values()] == ["a2", "a"]


@pytest.mark.parametrize(
    ("changes", "session", "field"),
    [
        ({"id": ""}, 1, "id"),
        ({"dc": "x" * 600}, 1, "address, http, dc, version, incarnation"),
        ({"tags": (("k", "v" * 200),)}, 1, "tags"),
        ({"tags": tuple((f"k{n}", "v") for n in range(TAGS_MAX + 1))}, 1, "tags"),
        ({}, 0, "session"),
    ],
)
def test_the_description_of_a_member_is_limited(changes: dict[str, object], session: int, field: str) -> None:
    assert complaint(ClusterState(), OpenSession(info("a", **changes), session)) == field


def test_the_audit_log_has_the_version_of_a_node() -> None:
    state = ClusterState(event_log=EventLog(0))
    done(state, OpenSession(info("a", version="1.2.3"), 1))
    assert state.event_log is not None
    event = state.event_log.last(9)[0]
    assert (event.what, event.name, dict(event.facts)["version"]) == ("up", "a", "1.2.3")


def test_the_ledger_names_the_node_of_the_last_attempt() -> None:
    state = running("a", "b")
    first = only_run(state)
    expire(state, node_of(state, first))
    again = only_run(state)
    done(state, finished(again))
    (entry,) = entries(state).values()
    assert (entry.attempts, entry.member, entry.token) == (2, attempt_of(again).member, attempt_of(again).token)


def test_an_invalid_member_name_is_refused() -> None:
    assert complaint(ClusterState(), OpenSession(info("a b"), 1)) == "name"


def test_the_number_of_members_is_limited() -> None:
    state = cluster(*[f"n{n}" for n in range(MEMBERS_MAX)])
    assert refused(state, OpenSession(info("late"), 1)) is Refusal.LIMIT


def test_only_the_open_session_can_expire() -> None:
    state = cluster("a")
    assert refused(state, ExpireSession("id-z", 1)) is Refusal.NOT_FOUND
    assert refused(state, ExpireSession("id-a", 2)) is Refusal.STALE_SESSION
    expire(state, "a")
    assert refused(state, ExpireSession("id-a", 1)) is Refusal.STALE_SESSION


def test_the_run_of_a_lost_node_continues_elsewhere_with_a_larger_token() -> None:
    state = running("a", "b")
    first = only_run(state)
    holder = node_of(state, first)
    done(state, started(first))
    expire(state, holder)
    again = only_run(state)
    assert node_of(state, again) == ({"a", "b"} - {holder}).pop()
    assert attempt_of(again).token > attempt_of(first).token
    assert again.attempts[0].state is AttemptState.LOST


def test_a_restarted_node_gets_its_run_back_if_there_is_no_other_node() -> None:
    state = running("a")
    done(state, OpenSession(info("a"), 2))
    run = only_run(state)
    assert (attempt_of(run).n, attempt_of(run).session) == (2, 2)


def test_the_run_of_a_restarted_node_goes_to_another_node() -> None:
    state = running("a", "b")
    holder = node_of(state, only_run(state))
    done(state, OpenSession(info(holder), 2))
    assert node_of(state, only_run(state)) != holder


def test_a_run_waits_if_no_node_is_left() -> None:
    state = running("a")
    expire(state, "a")
    run = only_run(state)
    assert run.state is RunState.QUEUED
    assert words(run.reason)
    assert list(state.unplaced) == [run.id]


def test_a_started_at_most_once_run_is_not_retried() -> None:
    state = running("a", "b", guarantee=Guarantee.AT_MOST_ONCE)
    run = only_run(state)
    done(state, started(run))
    expire(state, node_of(state, run))
    assert outcomes(state) == {SLOT: "lost"}


def test_an_at_most_once_run_that_never_started_is_retried() -> None:
    state = running("a", "b", guarantee=Guarantee.AT_MOST_ONCE)
    run = only_run(state)
    expire(state, node_of(state, run))
    assert attempt_of(only_run(state)).n == 2


def test_an_at_most_once_run_whose_node_could_not_start_it_goes_to_another_node() -> None:
    """The cluster records the start before the process exists. The node may lose its lease in between."""
    state = running("a", "b", guarantee=Guarantee.AT_MOST_ONCE)
    run = only_run(state)
    done(state, started(run))
    done(state, finished(run, AttemptState.LOST, started_ms=NEVER_STARTED, reason="the node has no lease"))
    again = only_run(state)
    assert node_of(state, again) != node_of(state, run)
    assert [attempt.started_ms for attempt in again.attempts] == [None, None]
    done(state, started(again))
    done(state, finished(again, AttemptState.LOST, reason="the guardian of the node died"))
    assert outcomes(state) == {SLOT: "lost"}


def test_an_edit_does_not_change_the_guarantee_of_a_running_run() -> None:
    state = running("a", guarantee=Guarantee.AT_MOST_ONCE)
    done(state, started(only_run(state)))
    put(state, guarantee=Guarantee.AT_LEAST_ONCE)
    expire(state, "a")
    assert outcomes(state) == {SLOT: "lost"}


def test_a_run_that_was_being_cancelled_is_not_retried() -> None:
    state = running("a", "b")
    done(state, CancelRun(only_run(state).id))
    expire(state, node_of(state, only_run(state)))
    assert outcomes(state) == {SLOT: "cancelled"}


def test_the_number_of_attempts_is_limited() -> None:
    state = running("a")
    for session in range(2, ATTEMPTS_MAX + 1):
        done(state, OpenSession(info("a"), session))
        run = only_run(state)
        if run.not_before_ms:
            done(state, PlaceRun(run.id), run.not_before_ms)
    assert attempt_of(only_run(state)).n == ATTEMPTS_MAX
    expire(state, "a")
    assert outcomes(state) == {SLOT: "lost"}


def test_one_expiry_starts_one_run_and_the_others_wait_to_be_placed() -> None:
    state = cluster("a")
    put(state, overlap=Overlap.ALLOW)
    for n in range(1, 4):
        fired(state, NOW + n * SECOND)
    done(state, OpenSession(info("b"), 1))
    expire(state, "a")
    runs = [state.runs[run_id] for run_id in state.live_runs[job(state).uid]]
    assert [run.state for run in runs] == [RunState.RUNNING, RunState.QUEUED, RunState.QUEUED]
    assert list(state.unplaced) == [run.id for run in runs[1:]]


def test_a_refused_old_member_learns_which_others_support_the_feature_level() -> None:
    state = cluster("a", "b", "c")
    state.members["id-b"] = replace(state.members["id-b"], info=info("b", level=1, version="0.1"))
    verdict = apply(state, OpenSession(info("c", level=1, version="0.1"), 2), NOW)
    others = coded("member_runs", "a", info("a").version)
    reason = coded("member_outgrown", "c", "0.1", 1, state.level, others)
    assert verdict == Refused(state.index, Refusal.UNSUPPORTED, reason)


def test_the_longest_description_of_a_member_is_accepted() -> None:
    tags = (("k", "v" * (NAME_LENGTH_MAX - 1)), *[(f"t{n}", "") for n in range(TAGS_MAX - 1)])
    long = "x" * ADDRESS_LENGTH_MAX
    texts = dict.fromkeys(("id", "address", "http", "dc", "version", "incarnation"), long)
    done(ClusterState(), OpenSession(info("a", tags=tags, **texts), 1))


def test_the_health_history_of_members_begins_with_feature_level_2() -> None:
    for level, known in ((1, []), (2, ["id-a"])):
        state = cluster("a")
        state.level, state.wellness = level, {}
        expire(state, "a")
        assert list(state.wellness) == known
