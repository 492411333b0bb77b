"""A flow that no schedule has begun stays a problem, and can be repaired, however many later ones succeed."""

from __future__ import annotations

import pytest

from tests.repairs.orders.scenes import orders, shop
from tests.repairs.orders.story import BEGINNINGS


def wrong_rows(story) -> list[tuple[str, str, int, str]]:
    rows = [row for row in story.report()["troubles"] if row["wrong"] and row["what"] != "flapping"]
    return [(row["what"], row["name"].partition("/")[2], row["count"], row["command"]) for row in rows]


@pytest.mark.parametrize("beginning", BEGINNINGS)
def test_a_later_success_does_not_make_up_for_a_failed_flow(beginning: str) -> None:
    with shop(beginning) as story:
        first, _ = orders(story, 2)
        assert story.report()["wrong"]
        assert wrong_rows(story) == [("failed", "ship", 1, f"peercron flow retry {first.flow}")]
        assert "later slot" not in story.report()["troubles"][0]["why"]


@pytest.mark.parametrize("beginning", BEGINNINGS)
def test_a_failure_among_three_flows_of_one_millisecond_is_named(beginning: str) -> None:
    with shop(beginning) as story:
        first, *_ = [story.order() for _ in range(3)]
        story.cluster.settle()
        assert wrong_rows(story) == [("failed", "ship", 1, f"peercron flow retry {first.flow}")]


@pytest.mark.parametrize("later", [20, 50])
def test_the_repair_ships_only_the_failed_part_after_many_later_orders(later: int) -> None:
    with shop() as story:
        first, *_ = orders(story, 1 + later)
        story.cluster.fate = lambda spec: (0, False)
        story.retry(first)
        story.cluster.settle()
        assert first.done == dict.fromkeys(["split", "1-0", "1-1", "1-2", "bill"], 1)
        assert not story.cluster.state.unrepaired_flows
        assert not story.cluster.state.unrepaired_runs


def test_the_retry_of_a_flow_gives_its_first_step_the_payload_of_the_webhook() -> None:
    with shop("a webhook", "split") as story:
        (first,) = orders(story, 1)
        story.cluster.fate = lambda spec: (0, False)
        story.retry(first)
        story.cluster.settle()
        assert story.model.is_complete(first)


def test_several_failed_flows_have_one_line_and_one_command() -> None:
    with shop("a call", "1-1", "3-0") as story:
        orders(story, 4)
        assert wrong_rows(story) == [("failed", "ship", 2, "peercron flow retry split --all")]


def test_a_dismissed_flow_is_no_problem_and_the_ledger_says_so() -> None:
    with shop() as story:
        (first,) = orders(story, 1)
        story.dismiss(first)
        assert (story.report()["troubles"], story.cluster.state.problems) == ([], {})
        entry = story.cluster.ok("GET", "jobs/bill/ledger")["ledger"][-1]
        assert (entry["outcome"], entry["reason"]) == ("skipped", "the flow was dismissed")
        assert story.send("POST", f"flows/{first.flow}:dismiss")[0] == 409


def test_a_step_that_a_pause_has_held_up_runs_afterwards() -> None:
    with shop("a call", "nothing") as story:
        story.cluster.ok("POST", "jobs/bill:pause", {})
        orders(story, 1)
        story.cluster.ok("POST", "jobs/bill:resume", {})
        orders(story, 1)
        report = story.report()
        assert (report["wrong"], report["troubles"]) == (False, [])
        assert len(story.cluster.ok("GET", "runs?job=bill&state=succeeded")["runs"]) == 2


def test_a_failed_webhook_without_a_flow_is_named_beside_a_success_of_its_millisecond() -> None:
    with shop("a webhook", "nothing") as story:
        story.cluster.ok("DELETE", "jobs/bill")
        story.cluster.ok("DELETE", "jobs/ship")
        story.model.steps = ["split"]
        story.cluster.fate = lambda spec: (0, story.model.order_of(spec).number == 1)
        failed, _ = story.order(0), story.order(0)
        story.cluster.settle()
        assert [row["what"] for row in story.report()["troubles"]] == ["failed"]
        assert not story.model.is_complete(failed)
