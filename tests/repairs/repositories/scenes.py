"""Fixed stories for the mutants. Each begins on Wednesday, 28 April 2027, at midnight."""

from __future__ import annotations

from collections.abc import Callable

from tests.repairs.manual_slots import DAY, HOUR, text
from tests.repairs.repositories.commits import TRIGGERS, Commit
from tests.repairs.repositories.story import Story, story_of


def play(scene: Callable[[Story], None]) -> None:
    """Raises Broken if the model objects."""
    with story_of(0, scene.__name__) as story:
        scene(story)
        story.repair_everything()


def _job(name: str, task: str = "check", **keys) -> dict:
    return {"name": name, "command": ["echo", task]} | TRIGGERS[name] | keys


def _apply(story: Story, *tables: dict, owner: str = "shop", closed: str = "2027-01-01") -> None:
    story.apply(Commit(owner, {table["name"]: table for table in tables}, (closed,)))


def a_prune_is_reverted(story: Story) -> None:
    _apply(story, _job("pay"))
    story.cluster.wait(3 * DAY)
    _apply(story)
    _apply(story, _job("pay"))


def a_pause_is_reverted(story: Story) -> None:
    _apply(story, _job("pay", paused=True))
    _apply(story, _job("pay"))


def a_file_is_applied_during_an_emergency(story: Story) -> None:
    _apply(story, _job("pay", paused=False))
    story.set_pause(story.model.jobs["pay"], "hand")
    _apply(story, _job("pay", paused=False))


def both_teams_have_a_backup(story: Story) -> None:
    _apply(story, _job("backup"))
    _apply(story, _job("backup", "dump"), owner="crm")


def a_former_name_goes_to_the_other_team(story: Story) -> None:
    _apply(story, _job("tidy", "purge"), owner="crm")
    _apply(story, _job("sweep", moved_from="tidy"))


def a_job_leaves_its_file(story: Story) -> None:
    _apply(story, _job("tidy"), _job("backup"))
    story.apply(Commit("shop", {"backup": _job("backup")}), prune=False)


def the_other_team_copies_a_job(story: Story) -> None:
    _apply(story, _job("tidy"), _job("backup"))
    _apply(story, _job("backup"), owner="crm")
    _apply(story, _job("tidy", "purge"), _job("backup"))


def a_failure_is_repaired_after_an_edit(story: Story) -> None:
    story.cluster.fate = lambda _: (0, True)
    _apply(story, _job("pay", params={"db": "prod"}))
    story.cluster.wait(4 * HOUR)
    _apply(story, _job("pay", "wipe", params={"db": "staging"}))
    story.follow_report()


def a_step_has_no_default(story: Story) -> None:
    _apply(story, _job("extract", params={"db": "prod"}), _job("clean"))


def a_day_is_excluded_during_a_backfill(story: Story) -> None:
    story.cluster.fate = lambda _: (HOUR, False)
    _apply(story, _job("pay"))
    story.send_backfill("pay", text(story.model.now - 3 * DAY), text(story.model.now))
    _apply(story, _job("pay"), closed="2027-04-27")


def a_flow_gets_a_last_step(story: Story) -> None:
    _apply(story, _job("extract"))
    story.cluster.wait(2 * DAY)
    _apply(story, _job("extract"), _job("clean"))


def a_join_gets_a_last_step(story: Story) -> None:
    jobs = [_job("orders"), _job("rates"), _job("invoice")]
    _apply(story, *jobs)
    story.cluster.wait(2 * DAY)
    _apply(story, *jobs, _job("remind"))
