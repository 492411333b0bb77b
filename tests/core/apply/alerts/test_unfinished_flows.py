"""Flows that do not reach their end: when the problem ends, when it is flapping, and when it is none."""

from __future__ import annotations

import pytest

from peercron.core.commands.external_triggers import EmitEvent
from peercron.core.commands.jobs import PauseJob
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import CronTrigger, EventTrigger, EveryTrigger, ManualTrigger
from peercron.core.queries.flows.unfinished_flows import cause_of
from peercron.core.queries.runs.history_rows import row_of_entry
from peercron.core.queries.runs.lookups import entries_of
from peercron.node.history.slot_outcomes import Unfinished
from peercron.views.problems.unfinished_flows import unfinished_problems
from tests.core.apply.alerts.watched_cluster import SUCCEEDED, WatchedCluster
from tests.core.builders import HOUR, NOW, job


def with_steps(*names: str, **keys) -> WatchedCluster:
    shop = WatchedCluster()
    shop.put(**keys)
    for name in names:
        shop.put(name, trigger=ManualTrigger(), after=("default/job",), is_forbid_explicit=True)
    return shop


def end_all(shop: WatchedCluster, *names: str) -> None:
    for name in names:
        if shop.running(name):
            shop.end(SUCCEEDED, name)


@pytest.mark.parametrize("slow", ["job", "load"])
def test_a_flow_that_loses_each_third_slot_is_told_once_as_flapping(slow) -> None:
    shop, told = with_steps("load", overlap=Overlap.FORBID), []
    for nth in range(30):
        shop.wait()
        end_all(shop, *("job", "load")[: 2 if nth % 3 else slow == "load"])
        told += shop.told()
    assert told == [*["opened unfinished job", "recovered unfinished job"] * 2, "opened flapping job"]
    for _ in range(5):
        shop.wait()
        end_all(shop, "job", "load")
    assert (shop.told(), shop.open()) == (["recovered flapping job"], [])


def test_a_flapping_flow_that_never_reaches_its_end_any_more_is_told_so() -> None:
    shop = with_steps("load")
    for nth in range(9):
        shop.slot()
        end_all(shop, *["load"][: nth % 3])
        shop.told()
    assert shop.open() == ["flapping job"]
    for _ in range(6):
        shop.slot()
    assert {"ended flapping job", "opened unfinished job"} <= set(shop.told())


def test_the_problem_ends_although_another_step_is_paused() -> None:
    shop = with_steps("load", "mail")
    shop.do(PauseJob("default/mail"))
    shop.slot()
    shop.slot()
    shop.end(SUCCEEDED, "load")
    assert shop.told() == ["opened unfinished job"]
    shop.slot()
    shop.end(SUCCEEDED, "load")
    assert (shop.told(), shop.open()) == (["ended unfinished job"], [])


@pytest.mark.parametrize(("overlap", "problems"), [(Overlap.QUEUE_ONE, []), (Overlap.FORBID, ["unfinished job"])])
def test_events_that_share_one_waiting_run_are_no_problem(overlap, problems) -> None:
    shop = with_steps(
        "load", trigger=EventTrigger("default", "upload"), overlap=overlap, is_forbid_explicit=overlap is Overlap.FORBID
    )
    for _ in range(3):
        shop.now_ms += 1
        shop.do(EmitEvent("default", "upload"))
    end_all(shop, "job", "load", "job", "load")
    assert (shop.open(), shop.state.runs) == (problems, {})
    for name in ("job", "load"):
        uid = job(shop.state, name).uid
        (entry,) = [each for each in entries_of(shop.state, uid) if each.outcome is RunState.SKIPPED][-1:]
        row = row_of_entry(shop.state, uid, f"default/{name}", entry, "")
        found = Unfinished(row, cause_of(entry.reason), 1, by_hand=False, recovered=False)
        listed = filter(None, unfinished_problems(shop.state, [found], ()))
        assert [each.is_open for each in listed] == [bool(problems)], "the list agrees with the alerts"


@pytest.mark.parametrize(("is_new", "problems"), [(True, []), (False, ["unfinished invoice"])])
def test_a_slot_that_began_before_a_new_join_and_its_upstream_job_is_no_problem(is_new, problems) -> None:
    shop = WatchedCluster()
    shop.put("rates", trigger=EveryTrigger(24 * HOUR, NOW + 3 * HOUR))
    if not is_new:
        shop.put("invoice", trigger=ManualTrigger(), after=("default/rates",))
    shop.wait(2, HOUR)
    shop.put("orders", trigger=EveryTrigger(24 * HOUR, NOW + HOUR))
    shop.put("invoice", trigger=ManualTrigger(), after=("default/orders", "default/rates"))
    shop.wait(1, HOUR)
    shop.end(SUCCEEDED, "rates")
    assert (shop.open(), shop.state.runs, len(shop.state.nights)) == (problems, {}, 1)


@pytest.mark.parametrize("overlap", [Overlap.FORBID, Overlap.REPLACE])
def test_slots_that_share_their_last_partner_run_one_after_the_other(overlap) -> None:
    shop = WatchedCluster()
    shop.now_ms = monday_ms = 1_767_571_200_000  # 5 January 2026
    shop.put("orders", trigger=CronTrigger("0 2 * * 1-5", "UTC"))
    shop.put("rates", trigger=CronTrigger("0 3 * * 2-6", "UTC"))
    shop.put("invoice", trigger=ManualTrigger(), after=("default/orders", "default/rates"), overlap=overlap)
    shop.wait(27, HOUR, each=lambda: end_all(shop, "orders", "rates"))
    for slot_ms in (monday_ms + 2 * HOUR, monday_ms + 26 * HOUR):
        assert [(run.slot_ms, run.cancel_requested) for run in shop.running("invoice")] == [(slot_ms, False)]
        shop.end(SUCCEEDED, "invoice")
    assert shop.told() == []
