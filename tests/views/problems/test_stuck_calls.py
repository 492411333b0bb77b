"""Which calls are stuck, and which job is suggested for those of a renamed function."""

from dataclasses import replace

import pytest

from peercron.access.rights import rights_from
from peercron.access.visible_state import visible_state
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import CancelItem, MoveCalls, PutItem
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.tokens import Scope
from peercron.views.problems.stuck_calls import ORPHANED_MS_MIN, repair_of_calls, stuck_calls
from peercron.views.runs.calls import call_view
from tests.core.apply.queues.test_call_retries import JOB, LOST, PUT, QUEUE, cluster_with, finish, take
from tests.core.builders import NOW, cluster, done

OLD = "default/send_mail"
CALL = PutItem("default", "send_mail", b"{}", callee="shop:send_mail")


def problems(state, after_ms=ORPHANED_MS_MIN):
    return [(each.kind, each.subject) for each in stuck_calls(state, state.now_ms + after_ms) if each is not None]


def add(state, target, now_ms):
    name = target.replace(":", ".")
    done(state, PutJob(replace(JOB, name=name, task=ClassTask(target), queue=f"default/{name}")), now_ms)


def test_only_old_calls_without_a_job_are_a_problem():
    state = cluster_with()
    for put in (PUT, CALL, PutItem("default", "plain", b"{}")):
        done(state, put)
    assert problems(state, ORPHANED_MS_MIN - 1) == []
    assert problems(state) == [("orphaned_calls", OLD)]
    assert repair_of_calls(state, "orphaned_calls", QUEUE) is None


@pytest.mark.parametrize(
    ("newer", "suggested"),
    [
        (["shop:notify"], "shop.notify"),
        (["blog:send_mail", "blog:other"], "blog.send_mail"),
        (["shop:resize", "shop:send_email"], "shop.send_email"),
        (["shop:send_email", "shop:send_mails"], None),
        (["blog:other"], None),
    ],
)
def test_a_job_is_suggested_only_if_it_is_newer_and_alone_near_the_old_function(newer, suggested):
    state = cluster("a")
    add(state, "shop:send_mail2", NOW)
    done(state, CALL, NOW + 1)
    for target in newer:
        add(state, target, NOW + 2)
    wanted = f"peercron queue move send_mail {suggested}" if suggested else "peercron queue peek send_mail"
    assert repair_of_calls(state, "orphaned_calls", OLD).command == wanted


def test_callers_and_late_calls_follow_a_move():
    state = cluster_with()
    id_ = done(state, CALL).value
    done(state, MoveCalls("default", "send_mail", QUEUE))
    assert (problems(state), call_view(state, OLD, id_, NOW)["status"]) == ([], "queued")
    done(state, CancelItem("default", "q", id_))
    assert call_view(state, OLD, id_, NOW)["status"] == "cancelled"
    done(state, CALL, NOW + 1)
    assert repair_of_calls(state, "orphaned_calls", OLD).job == QUEUE


def test_a_team_is_not_advised_to_move_late_calls_to_a_foreign_job():
    state, call = cluster_with(), replace(CALL, namespace="shop")
    for command in (call, MoveCalls("shop", "send_mail", QUEUE), call):
        done(state, command)
    seen = visible_state(state, rights_from([], [(Scope.DATA, "shop")]))
    assert repair_of_calls(seen, "orphaned_calls", "shop/send_mail").command == "peercron queue peek shop/send_mail"


def test_a_call_is_crashing_from_its_third_loss_until_it_has_left():
    state = cluster_with()
    id_ = done(state, PUT).value
    for _ in range(3):
        assert problems(state) == []
        finish(state, take(state, id_), LOST)
    assert problems(state) == [("crashing_calls", QUEUE)]
    assert repair_of_calls(state, "crashing_calls", QUEUE).note.endswith(f"peercron queue cancel q {id_}")
    done(state, CancelItem("default", "q", id_))
    assert (problems(state), repair_of_calls(state, "crashing_calls", QUEUE)) == ([], None)
