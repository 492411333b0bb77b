"""Fixed stories for the mutants. Each begins on Wednesday, 28 April 2027, at midnight, and no die is cast."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace

from tests.repairs.manual_slots import DAY, HOUR, text
from tests.repairs.model import Job, Request
from tests.repairs.story import Story, story_from

TODAY, YESTERDAY, TOMORROW = "2027-04-28", "2027-04-27", "2027-04-29"
NIGHTLY = {"schedule": "0 2 * * *", "timezone": "UTC"}


def play(scene: Callable[[Story], None]) -> None:
    """Raises Broken if the model objects."""
    with story_from(TODAY, SimpleNamespace(choice=lambda choices: choices[0]), scene.__name__) as story:
        scene(story)
        story.repair_everything()


def _add(story: Story, name: str = "pay", **keys) -> Job:
    table = {"name": name, "owner": "ops", "command": story.task(), "nodes": ["n1"], "overlap": "forbid"}
    table |= keys if "after" in keys else NIGHTLY | keys
    story.send(Request("edit"), "PUT", f"jobs/{name}", table)
    story.adopt("pay", table)
    story.link_steps()
    return story.jobs()[-1]


def _attempts(story: Story, *, take: int = 0, fail: bool = False) -> None:
    story.cluster.fate = lambda _: (take, fail)


def _backfill(story: Story, days: int, **keys) -> None:
    body = {"from": text(story.model.now - days * DAY), "to": text(story.model.now), **keys}
    story.send_backfill(Request("backfill"), "pay", body)
    story.cluster.settle()


def _retry_first_run(story: Story) -> None:
    story.send(Request("retry"), "POST", f"runs/{story.model.ended[0].id}:retry", {}, may_be_refused=True)
    story.cluster.settle()


def backfill_over_a_holiday(story: Story) -> None:
    story.put_calendar("closed", [YESTERDAY])
    _add(story, calendar={"exclude": ["closed"]})
    _backfill(story, 2)


def a_holiday_is_withdrawn_after_the_moved_run(story: Story) -> None:
    story.put_calendar("closed", [TOMORROW])
    _add(story, schedule="0 2 * * 4", calendar={"exclude": ["closed"], "move": "previous"})
    story.cluster.wait(3 * HOUR)
    story.put_calendar("closed", ["sun"])
    story.cluster.wait(2 * DAY)


def a_failure_is_repaired_three_times(story: Story) -> None:
    _attempts(story, fail=True)
    _add(story)
    story.cluster.wait(3 * HOUR)
    _attempts(story)
    for _ in range(2):
        _retry_first_run(story)
    _backfill(story, 1)


def a_failure_is_retried_twice_at_once(story: Story) -> None:
    _attempts(story, take=3 * HOUR, fail=True)
    _add(story, overlap="allow")
    story.cluster.wait(6 * HOUR)
    for _ in range(2):
        _retry_first_run(story)


def a_slot_comes_during_a_backfill(story: Story) -> None:
    _attempts(story, take=3 * HOUR)
    _add(story)
    _backfill(story, 1)
    story.cluster.wait(3 * HOUR)


def a_holiday_moves_a_slot_into_the_past(story: Story) -> None:
    story.put_calendar("closed", ["sun"])
    story.cluster.wait(3 * HOUR)
    _add(story, schedule="0 2 * * 4", calendar={"exclude": ["closed"], "move": "previous"})
    story.put_calendar("closed", [TOMORROW])


def a_failed_job_moves(story: Story) -> None:
    _attempts(story, fail=True)
    _add(story)
    story.cluster.wait(3 * HOUR)
    story.move()


def two_flows_are_live(story: Story) -> None:
    _attempts(story, take=HOUR)
    _add(story, overlap="allow")
    _add(story, "load", after=["pay"], overlap="allow")
    _backfill(story, 2, at_once=2)


def task_and_hosts_change_before_a_retry(story: Story) -> None:
    _attempts(story, fail=True)
    job = _add(story, retry={"max": 1, "base": "9h", "backoff": "fixed"})
    story.cluster.wait(2 * HOUR)
    story.edit(job, "task and hosts", {"command": story.task(), "nodes": ["n2"]})


def pause_during_a_backfill(story: Story) -> None:
    _attempts(story, take=HOUR)
    job = _add(story)
    _backfill(story, 2)
    story.pause_or_resume(job)
    story.cluster.wait(3 * HOUR)
