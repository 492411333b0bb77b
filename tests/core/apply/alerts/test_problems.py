"""Problems: when they begin and end, and which notices their channels get."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core import rules
from peercron.core.apply.alerts import problems
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.apply.restores.snapshot_restore import adopt
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.alerts import (
    BeginMessage,
    DeleteChannel,
    RecordDelivery,
    RecordPing,
    ReportProblems,
    RouteAlerts,
    SetChannel,
    SilenceAlerts,
)
from peercron.core.commands.cluster_pause import ResumeCluster
from peercron.core.commands.jobs import DeleteJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.commands.snapshot_restore import BeginRestore
from peercron.core.feature_level import LEVEL
from peercron.core.limits import INSTANT_MS_MAX, NOTICE_AGE_MS_MAX, REASON_LENGTH_MAX
from peercron.core.model.alerts import ChannelKind, NoticeKind, OpenAlert, ProblemKind, ProblemReport, Silence
from peercron.core.model.members import Configuration, Seat
from peercron.core.model.policies import Misfire, MisfirePolicy, Mode, Notify
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.alerts import recipients as alert_recipients
from peercron.core.reasons import words
from tests.core.builders import (
    HOUR,
    NOW,
    SECOND,
    cluster,
    done,
    finished,
    fired,
    info,
    job,
    only_run,
    place,
    put,
    refused,
)

FAILED, SUCCEEDED = AttemptState.FAILED, AttemptState.SUCCEEDED
OPENED, REMINDER, RECOVERED = NoticeKind.OPENED, NoticeKind.REMINDER, NoticeKind.RECOVERED


def with_channel(**notify: Any) -> ClusterState:
    state = cluster("a", "b")
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    state.channels["ops"] = replace(state.channels["ops"], told=0)  # so that the first notice has number 1
    put(state, "backup", trigger=ManualTrigger(), notify=Notify(("ops",), **notify))
    return state


def end_run(state: ClusterState, outcome: AttemptState, now_ms: int = NOW) -> None:
    done(state, RunJob("default/backup"), now_ms)
    place(state)
    done(state, finished(only_run(state, "backup"), outcome), now_ms)


def pending(state: ClusterState, channel: str = "ops") -> list[tuple[NoticeKind, str, int]]:
    """Return kind, subject and count of each notice that the channel has not received yet."""
    waiting = state.notices.get(channel, {}).values()
    return [(notice.kind, notice.problem.subject, notice.problem.count) for notice in waiting]


def test_a_job_that_keeps_failing_causes_one_notice_and_its_recovery_another() -> None:
    state = with_channel()
    for minute in range(100):
        end_run(state, FAILED, NOW + minute * 60 * SECOND)
    assert pending(state) == [(OPENED, "default/backup", 1)]
    end_run(state, SUCCEEDED, NOW + 2 * HOUR)
    end_run(state, SUCCEEDED, NOW + 2 * HOUR)
    assert pending(state) == [(OPENED, "default/backup", 1), (RECOVERED, "default/backup", 100)]
    assert state.problems == {}


def test_a_lasting_problem_is_reported_again_if_the_job_sets_remind() -> None:
    state = with_channel(remind_ms=24 * HOUR)
    for hour in range(50):
        end_run(state, FAILED, NOW + hour * HOUR)
    assert pending(state) == [(OPENED, "default/backup", 1), *[(REMINDER, "default/backup", n) for n in (25, 49)]]


def test_with_after_3_a_job_is_reported_only_after_three_failures_in_a_row() -> None:
    state = with_channel(after=3)
    for outcome in (FAILED, FAILED, SUCCEEDED, FAILED, FAILED):
        end_run(state, outcome)
    assert pending(state) == []
    end_run(state, FAILED)
    assert pending(state) == [(OPENED, "default/backup", 3)]


@pytest.mark.parametrize(("outcome", "is_problem"), [("timed_out", True), ("cancelled", False)])
def test_a_cancelled_run_is_no_problem(outcome: str, is_problem: bool) -> None:
    state = with_channel()
    end_run(state, AttemptState(outcome))
    assert bool(state.problems) is is_problem


def test_a_long_reason_is_cut_but_stays_readable() -> None:
    state = with_channel()
    put(state, "backup", trigger=ManualTrigger(), mode=Mode.PARALLEL)
    done(state, RunJob("default/backup"))
    place(state)
    for run in [run for run in state.runs.values() if run.parent]:
        done(state, finished(run, FAILED, reason="disk full, " * 99))
    (problem,) = state.problems.values()
    assert len(problem.reason) <= REASON_LENGTH_MAX
    assert words(problem.reason).startswith("0 of 2 shards succeeded")
    assert "disk full" in words(problem.reason)


def test_a_problem_without_a_channel_is_open_but_causes_no_notice() -> None:
    state = cluster("a")
    put(state, "backup", trigger=ManualTrigger(), notify=Notify(("nobody",)))
    end_run(state, FAILED)
    assert [problem.count for problem in state.problems.values()] == [1]
    assert state.notices == {}
    done(state, DeleteJob("default/backup"))
    assert state.problems == {}


def test_a_flow_with_a_failed_step_is_a_problem_until_a_later_flow_succeeds() -> None:
    state = with_channel()
    put(state, "report", trigger=ManualTrigger(), after=("default/backup",))
    for outcome in (FAILED, SUCCEEDED):
        end_run(state, SUCCEEDED)
        place(state)
        done(state, finished(only_run(state, "report"), outcome))
        flows = [(problem.kind, problem.subject) for problem in state.problems.values() if problem.told]
        assert flows == ([("flow", "default/backup")] if outcome is FAILED else [])
    assert pending(state) == [(OPENED, "default/backup", 1), (RECOVERED, "default/backup", 1)]


def test_a_lost_node_is_reported_to_the_channels_of_the_cluster_unless_it_returns_soon() -> None:
    state = with_channel()
    done(state, RouteAlerts(("ops",)))
    done(state, ExpireSession("id-b", 1))
    assert pending(state) == [(OPENED, "b", 1)]
    done(state, OpenSession(info("b"), 2), NOW + problems.BRIEF_MS - 1)
    assert pending(state) == []
    done(state, ExpireSession("id-b", 2), NOW + HOUR)
    done(state, OpenSession(info("b"), 3), NOW + HOUR + problems.BRIEF_MS)
    assert pending(state) == [(OPENED, "b", 1), (RECOVERED, "b", 1)]


def test_a_node_that_was_removed_is_no_problem() -> None:
    state = with_channel()
    done(state, RouteAlerts(("ops",)))
    seats = tuple([Seat(f"id-{name}", name, f"{name}:7400") for name in ("a", "b", "c")])
    done(state, OpenSession(info("c"), 1))
    configure(state, Configuration(seats))
    done(state, ExpireSession("id-c", 1))
    configure(state, Configuration(seats[:1]))
    done(state, ExpireSession("id-b", 1))
    assert (state.problems, pending(state)) == ({}, [])


def test_a_restore_keeps_the_node_problems_of_the_running_cluster() -> None:
    old, new = with_channel(), cluster("c", "d")
    end_run(old, FAILED)
    done(old, ExpireSession("id-b", 1))
    done(new, ExpireSession("id-d", 1))
    done(new, BeginRestore("r", parts=1, size=1, level=LEVEL))  # needs no `force`, because `new` has no data
    adopt(new, old)
    assert list(new.problems) == ["failed default/backup", "node_lost d"]


def test_a_notice_never_gets_the_number_of_a_withdrawn_notice() -> None:
    state = with_channel()
    done(state, RouteAlerts(("ops",)))
    end_run(state, FAILED)
    done(state, ExpireSession("id-b", 1))
    assert list(state.notices["ops"]) == [1, 2], "a message with notices 1 and 2 may already be on its way"
    done(state, OpenSession(info("b"), 2))
    end_run(state, SUCCEEDED)
    assert list(state.notices["ops"]) == [1, 3]


@pytest.mark.parametrize(("policy", "is_missed"), [("skip", True), ("latest", False), ("earliest", False)])
def test_slots_missed_in_an_outage_are_reported_unless_a_later_run_makes_up_for_them(
    policy: str, is_missed: bool
) -> None:
    state = with_channel()
    put(state, "dump", notify=Notify(("ops",)), misfire=Misfire(MisfirePolicy(policy)))
    slots = [NOW + n * SECOND for n in (1, 2, 3, 4)]
    # The slots of a long outage come in several Fire commands.
    fired(state, *slots[:2], name="dump", now_ms=slots[-1], leaderless_through_ms=slots[-1], later=2)
    assert pending(state) == []
    fired(state, *slots[2:], name="dump", now_ms=slots[-1], leaderless_through_ms=slots[-1])
    assert pending(state) == [(OPENED, "default/dump", 1)] * is_missed
    for problem in state.problems.values():
        assert (problem.kind, words(problem.reason)[:15]) == ("missed", "the cluster had")
    place(state)


def test_a_missed_slot_is_not_reported_if_the_job_soon_succeeds() -> None:
    state = with_channel()
    put(state, "dump", notify=Notify(("ops",)), misfire=Misfire(MisfirePolicy.SKIP))
    slots = [NOW + n * SECOND for n in (1, 2, 3)]
    fired(state, *slots[:2], name="dump", leaderless_through_ms=slots[1])
    assert pending(state) == [(OPENED, "default/dump", 1)]
    (problem,) = state.problems.values()
    assert problem.run_id == f"{job(state, 'dump').uid}/{slots[1]}"
    fired(state, slots[2], name="dump")
    place(state)
    done(state, finished(only_run(state, "dump"), SUCCEEDED), slots[2])
    assert (pending(state), state.problems) == ([], {})


def test_notices_wait_until_their_channel_has_received_them() -> None:
    state = with_channel()
    end_run(state, FAILED)
    end_run(state, SUCCEEDED)
    end_run(state, FAILED)
    done(state, RecordDelivery("ops", 2, "550 no such user"))
    assert (len(pending(state)), state.channels["ops"].error) == (3, "550 no such user")
    done(state, RecordDelivery("ops", 2))
    assert (pending(state), state.channels["ops"].error) == ([(OPENED, "default/backup", 1)], "")
    done(state, RecordDelivery("ops", 2))
    assert list(state.notices["ops"]) == [3], "a repeated delivery report changes nothing"
    done(state, RecordDelivery("ops", 3))
    end_run(state, SUCCEEDED)
    assert list(state.notices["ops"]) == [4], "no number is used twice, so that a receiver can recognize a repetition"


def test_a_channel_that_fails_for_a_day_loses_old_notices_and_counts_them() -> None:
    state = with_channel()
    end_run(state, FAILED)
    done(state, ResumeCluster(), NOW + NOTICE_AGE_MS_MAX)
    done(state, RecordDelivery("ops", 1, "timeout"))
    assert len(pending(state)) == 1
    done(state, ResumeCluster(), NOW + NOTICE_AGE_MS_MAX + 1)
    done(state, RecordDelivery("ops", 1, "timeout"))
    assert (pending(state), state.channels["ops"].dropped) == ([], 1)


def test_the_notices_of_a_channel_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(alert_recipients, "NOTICES_MAX", 3)
    state = with_channel()
    for n, outcome in enumerate((FAILED, SUCCEEDED, FAILED)):
        end_run(state, outcome, NOW + n * SECOND)
    assert [kind for kind, _, _ in pending(state)] == [OPENED, RECOVERED, OPENED]
    end_run(state, SUCCEEDED, NOW + 3 * SECOND)
    assert [kind for kind, _, _ in pending(state)] == [OPENED, RECOVERED], (
        "the list is full, so the end of a problem withdraws its notice instead of adding another"
    )
    end_run(state, FAILED, NOW + 4 * SECOND)
    done(state, BeginMessage("ops", 99), NOW + 4 * SECOND)
    end_run(state, SUCCEEDED, NOW + 5 * SECOND)
    assert state.channels["ops"].dropped == 1
    for n in (6, 7):
        end_run(state, FAILED, NOW + n * SECOND)
    assert len(pending(state)) == 3
    done(state, RecordDelivery("ops", 99), NOW + 8 * SECOND)
    report(state, ProblemKind.FAILED, "default/backup", NOW + 9 * SECOND)
    assert pending(state) == [(OPENED, "default/backup", 2)], "the notice follows when there is room again"


def test_a_reminder_for_which_there_is_no_room_leaves_the_first_notice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(alert_recipients, "NOTICES_MAX", 1)
    state = with_channel(remind_ms=HOUR)
    end_run(state, FAILED)
    end_run(state, FAILED, NOW + 2 * HOUR)
    assert (pending(state), state.channels["ops"].dropped) == ([(OPENED, "default/backup", 1)], 1)


def report(state: ClusterState, kind: ProblemKind, subject: str, now_ms: int = NOW, *, is_open: bool = True) -> None:
    done(state, ReportProblems((ProblemReport(kind, subject, is_open),)), now_ms)


def test_a_problem_that_a_node_reports_causes_one_notice_until_the_node_reports_its_end() -> None:
    state = with_channel()
    done(state, RouteAlerts(("ops",)))
    for _ in range(3):
        report(state, ProblemKind.DISK, "a")
    report(state, ProblemKind.LATE, "default/backup")
    assert pending(state) == [(OPENED, "a", 1), (OPENED, "default/backup", 1)]
    for kind, subject in ((ProblemKind.DISK, "a"), (ProblemKind.LATE, "default/backup")):
        report(state, kind, subject, NOW + HOUR, is_open=False)
    assert [kind for kind, _, _ in pending(state)] == [OPENED, OPENED, RECOVERED, NoticeKind.ENDED]
    assert state.problems == {}


def test_a_node_cannot_open_or_close_problems_of_runs_or_unknown_subjects() -> None:
    state = with_channel()
    end_run(state, FAILED)
    before = dict(state.problems)
    report(state, ProblemKind.DISK, "z")
    report(state, ProblemKind.LATE, "default/deleted")
    report(state, ProblemKind.MISSED, "default/backup")
    report(state, ProblemKind.FAILED, "default/backup", is_open=False)
    assert state.problems == before


def test_a_lasting_problem_is_reported_again_without_another_failure() -> None:
    state = with_channel(remind_ms=HOUR)
    end_run(state, FAILED)
    for minute in (59, 60, 61):
        report(state, ProblemKind.FAILED, "default/backup", NOW + minute * 60 * SECOND)
    assert pending(state) == [(OPENED, "default/backup", 1), (REMINDER, "default/backup", 1)]


def test_a_channel_that_is_added_later_is_notified_of_the_open_problem() -> None:
    state = with_channel()
    end_run(state, FAILED)
    done(state, SetChannel("chat", ChannelKind.SLACK, file="/run/slack"))
    put(state, "backup", trigger=ManualTrigger(), notify=Notify(("ops", "chat")))
    report(state, ProblemKind.FAILED, "default/backup")
    assert (len(pending(state)), pending(state, "chat")) == (1, [(OPENED, "default/backup", 1)])
    end_run(state, SUCCEEDED)
    assert (len(pending(state)), len(pending(state, "chat"))) == (2, 2)


def test_failures_before_the_upgrade_of_the_cluster_cause_no_notice() -> None:
    state = with_channel()
    state.level = rules.first_level(rules.ALERTS) - 1
    end_run(state, FAILED)
    done(state, OpenSession(info("a", level=LEVEL), 2))
    report(state, ProblemKind.FAILED, "default/backup")
    assert (state.level, state.problems, pending(state)) == (LEVEL, {}, [])
    end_run(state, FAILED)
    assert pending(state) == [(OPENED, "default/backup", 1)]


def test_a_silence_postpones_notices_to_its_end() -> None:
    state = with_channel()
    done(state, SilenceAlerts("back*", HOUR, "new disks"))
    end_run(state, FAILED)
    report(state, ProblemKind.FAILED, "default/backup", NOW + HOUR - 1)
    assert pending(state) == []
    report(state, ProblemKind.FAILED, "default/backup", NOW + HOUR)
    assert pending(state) == [(OPENED, "default/backup", 1)]


@pytest.mark.parametrize(
    ("level", "hours", "kept"),
    [
        (5, 1, Silence(NOW + 168 * HOUR, "new disks")),
        (5, 200, Silence(NOW + 200 * HOUR, "deploy")),
        (4, 1, Silence(NOW + HOUR, "deploy")),
    ],
)
def test_a_second_silence_does_not_shorten_the_first(level: int, hours: int, kept: Silence) -> None:
    state = with_channel()
    state.level = level
    done(state, SilenceAlerts("backup", 168 * HOUR, "new disks"))
    assert done(state, SilenceAlerts("backup", hours * HOUR, "deploy")).value == kept.until_ms
    assert state.silences == {"backup": kept}


def test_a_silence_can_be_ended_and_ended_silences_make_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(problems, "SILENCES_MAX", 2)
    state = with_channel()
    for pattern in ("a", "b"):
        done(state, SilenceAlerts(pattern, HOUR))
    assert refused(state, SilenceAlerts("c", HOUR)) is Refusal.LIMIT
    assert refused(state, SilenceAlerts("", HOUR)) is Refusal.INVALID
    done(state, SilenceAlerts("a", 0))
    done(state, SilenceAlerts("c", HOUR))
    assert list(state.silences) == ["b", "c"]
    done(state, SilenceAlerts("d", HOUR), NOW + HOUR)
    assert list(state.silences) == ["d"]


def test_a_message_that_is_sent_again_has_the_same_notices() -> None:
    state = with_channel()
    end_run(state, FAILED)
    assert done(state, BeginMessage("ops", 1)).value == 1
    end_run(state, SUCCEEDED)
    assert done(state, BeginMessage("ops", 2)).value == 1, "a new leader repeats the message of the old leader"
    done(state, RecordDelivery("ops", 1))
    assert [kind for kind, _, _ in pending(state)] == [RECOVERED]
    assert done(state, BeginMessage("ops", 9)).value == 2, "the newest notice has number 2"


def test_a_notice_that_is_being_sent_is_not_withdrawn() -> None:
    state = with_channel()
    done(state, RouteAlerts(("ops",)))
    done(state, ExpireSession("id-b", 1))
    done(state, BeginMessage("ops", 1))
    done(state, OpenSession(info("b"), 2), NOW + 1)
    assert [kind for kind, _, _ in pending(state)] == [OPENED, RECOVERED]


def test_a_success_is_kept_until_the_ping_url_of_the_job_was_requested() -> None:
    state = with_channel()
    put(state, "backup", trigger=ManualTrigger(), ping="https://watch.example.org/1")
    end_run(state, FAILED)
    assert state.pings == {}
    end_run(state, SUCCEEDED)
    ((uid, first),) = state.pings.items()
    end_run(state, SUCCEEDED)
    done(state, RecordPing(uid, first))
    assert state.pings[uid] != first, "the URL must be requested again for the newer success"
    done(state, RecordPing(uid, state.pings[uid]))
    assert state.pings == {}
    end_run(state, SUCCEEDED)
    done(state, DeleteJob("default/backup"))
    assert state.pings == {}


def test_a_channel_that_is_used_cannot_be_deleted() -> None:
    state = with_channel()
    assert refused(state, DeleteChannel("ops")) is Refusal.CONFLICT
    done(state, DeleteJob("default/backup"))
    done(state, RouteAlerts(("ops",)))
    assert refused(state, DeleteChannel("ops")) is Refusal.CONFLICT
    done(state, RouteAlerts(()))
    done(state, DeleteChannel("ops"))
    assert refused(state, RouteAlerts(("ops",))) is Refusal.NOT_FOUND
    assert refused(state, SetChannel("ops", ChannelKind.MAIL)) is Refusal.INVALID


def test_a_problem_is_reported_again_if_its_channel_has_failed_for_a_day() -> None:
    state = with_channel()
    end_run(state, FAILED)
    done(state, RecordDelivery("ops", 1, "no route"), NOW + NOTICE_AGE_MS_MAX + 1)
    assert pending(state) == []
    report(state, ProblemKind.FAILED, "default/backup", NOW + NOTICE_AGE_MS_MAX + 2)
    assert pending(state) == [(OPENED, "default/backup", 1)]


def test_a_silence_and_the_end_of_a_job_withdraw_what_was_not_sent() -> None:
    state = with_channel()
    end_run(state, FAILED)
    done(state, SilenceAlerts("backup", HOUR))
    assert pending(state) == []
    done(state, SilenceAlerts("backup", 0))
    report(state, ProblemKind.FAILED, "default/backup")
    assert len(pending(state)) == 1
    done(state, DeleteJob("default/backup"))
    assert pending(state) == []


def test_channels_that_know_a_problem_learn_that_its_job_was_deleted() -> None:
    state = with_channel()
    end_run(state, FAILED)
    done(state, RecordDelivery("ops", 1))
    done(state, DeleteJob("default/backup"))
    assert pending(state) == [(NoticeKind.GONE, "default/backup", 1)]


@pytest.mark.parametrize("is_silenced", [True, False])
def test_a_waiting_reminder_does_not_hide_the_end_of_a_problem(is_silenced: bool) -> None:
    state = with_channel(remind_ms=HOUR)
    end_run(state, FAILED)
    done(state, RecordDelivery("ops", 1))
    report(state, ProblemKind.FAILED, "default/backup", NOW + HOUR)
    if is_silenced:
        done(state, SilenceAlerts("backup", HOUR), NOW + HOUR)
        end_run(state, SUCCEEDED, NOW + HOUR)
    else:
        done(state, DeleteJob("default/backup"), NOW + HOUR)
    end = RECOVERED if is_silenced else NoticeKind.GONE
    assert [kind for kind, _, _ in pending(state)] == [REMINDER, end]


def test_a_node_that_comes_back_with_another_name_is_not_lost() -> None:
    state = with_channel()
    done(state, ExpireSession("id-b", 1))
    done(state, OpenSession(info("new", id="id-b"), 2))
    assert state.problems == {}


def test_the_record_of_a_deleted_channel_does_not_count_for_a_new_one_with_its_name() -> None:
    state = with_channel()
    end_run(state, FAILED)
    sent = done(state, BeginMessage("ops", 99)).value
    done(state, DeleteJob("default/backup"))
    done(state, DeleteChannel("ops"))
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    put(state, "backup", trigger=ManualTrigger(), notify=Notify(("ops",)))
    end_run(state, FAILED)
    assert isinstance(sent, int)
    done(state, RecordDelivery("ops", sent))
    assert pending(state) == [(OPENED, "default/backup", 1)]


def test_a_digest_with_a_new_time_does_not_begin_in_the_past() -> None:
    state = with_channel()
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org", digest="07:00"), NOW + HOUR)
    assert state.channels["ops"].digest_ms == NOW + HOUR
    done(state, SetChannel("ops", ChannelKind.MAIL, "me@example.org", digest="07:00"), NOW + 2 * HOUR)
    assert state.channels["ops"].digest_ms == NOW + HOUR


def test_a_failure_takes_back_a_ping_that_was_not_sent() -> None:
    state = with_channel()
    put(state, "backup", trigger=ManualTrigger(), ping="https://watch.example.org/1")
    end_run(state, SUCCEEDED)
    end_run(state, FAILED)
    assert state.pings == {}


def test_a_deleted_channel_is_not_notified_of_the_end_of_a_problem() -> None:
    state = with_channel()
    end_run(state, FAILED)
    put(state, "backup", trigger=ManualTrigger())
    done(state, DeleteChannel("ops"))
    end_run(state, SUCCEEDED)
    assert (state.problems, state.notices) == ({}, {})


def test_a_node_can_report_problems_of_the_whole_cluster() -> None:
    state = with_channel()
    for kind, subject in ((ProblemKind.DEAD_LETTERS, "default/q"), (ProblemKind.NO_SPARE, "cluster")):
        report(state, kind, subject)
        assert state.problems[f"{kind} {subject}"] == OpenAlert(kind, subject, NOW, NOW, 1)


def test_a_silenced_problem_is_as_if_no_channel_had_been_notified() -> None:
    state = with_channel()
    end_run(state, FAILED)
    (problem,) = state.problems.values()
    assert (problem.told, problem.told_ms) == (("ops",), NOW)
    verdict = done(state, SilenceAlerts("other", HOUR, "why"))
    assert (verdict.value, list(state.problems.values())) == (NOW + HOUR, [problem])
    done(state, SilenceAlerts("backup", HOUR, "why"))
    assert list(state.problems.values()) == [replace(problem, told=(), told_ms=0)]
    assert state.silences == {"other": Silence(NOW + HOUR, "why", NOW), "backup": Silence(NOW + HOUR, "why", NOW)}


def test_a_silence_ends_with_the_last_year_that_has_a_date() -> None:
    state = with_channel()
    assert done(state, SilenceAlerts("x", INSTANT_MS_MAX)).value == INSTANT_MS_MAX
