"""The work of a slot is done once, whatever people do to its job. `tests.repairs.model` has the rules.

A story draws jobs with schedules, zones, calendars, jitter, shards, retries and steps. Then come 40 things that people
do, such as an edit, a pause, a backfill or the repair that `report` names. A failure prints the story. With
`--only-exhaustive` there are 2,000 stories of each kind.

The model checks its rules after each command. At the end, when nothing fails any more, each slot that was due must have
an entry, and following `report` must leave nothing open and repeat no success. If the model and the code differ, the
rules decide. tests/e2e/test_repairs.py repairs a week on three real nodes.
"""

from __future__ import annotations

from collections import Counter

import pytest

from tests.repairs import scenes
from tests.repairs.model import Broken
from tests.repairs.mutants import MUTANTS
from tests.repairs.story import play

SEEDS, ALL_SEEDS = range(32), range(2_000)
#: Later seeds that have found a fault, which the first ones do not reach.
FINDINGS = (249,)
#: The first seeds must reach all of these.
SITUATIONS = """
    a job has schedule, a job has every, a job has at, a job has not_before, a job has not_after, a job has jitter,
    a job has shards, a job has retry, a job has after, a slot has moved, slots share a run, a step gets results,
    edit the schedule, edit the move, edit the jitter, edit the task, edit the hosts, edit task and hosts, roll back,
    replace a calendar, an edit takes a coming slot away, an edit moves a slot that is done,
    an attempt runs an earlier task, move a job, move a job with a problem, delete a job,
    delete the first job of a live flow, pause, pause while a repair waits, resume, lose the leader, run by hand,
    backfill, backfill with --force, retry a run, retry a success, retry a flow, a success is repeated on request,
    cancel a run, cancel a flow, cancel a backfill, a run ends as failed, a run ends as skipped, a slot ends as missed,
    follow report: backfill, follow report: retry_run, follow report: retry_flow, follow report: retry_failed_parts
"""


def test_the_first_stories_keep_the_rules_and_reach_all_situations() -> None:
    seen = sum((play(seed) for seed in (*SEEDS, *FINDINGS)), Counter())
    assert {each.strip() for each in SITUATIONS.split(",")} - seen.keys() == set()


@pytest.mark.parametrize("seed", [pytest.param(n, marks=pytest.mark.exhaustive) if n else n for n in ALL_SEEDS])
def test_a_story_keeps_the_rules(seed: int) -> None:
    play(seed)


@pytest.mark.parametrize("name", MUTANTS)
def test_the_model_notices_a_broken_rule(name: str) -> None:
    mutant = MUTANTS[name]
    scenes.play(mutant.scene)
    with mutant.installed(), pytest.raises(Broken) as caught:
        scenes.play(mutant.scene)
    assert caught.value.statement == mutant.statement
