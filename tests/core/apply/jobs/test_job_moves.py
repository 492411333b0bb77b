"""A file of jobs moves those with `moved_from` in the same step as all its other changes, and prunes several owners."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.apply.jobs.jobs import checks_of_file
from peercron.core.command_result import Refused
from peercron.core.commands.jobs import AdoptJobs, ApplyJobs, DeleteJob, PauseJob, StageJobs
from peercron.core.commands.runs import RunJob
from peercron.core.model.history_rows import JobMove
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.reasons import words
from tests.core.apply.alerts.watched_cluster import FAILED
from tests.core.apply.flows.test_moves_and_deletions import Cluster, _job
from tests.core.builders import job


def file(moves: str = "", prune: str | None = "file", **after: str) -> ApplyJobs:
    """Return a file. `moves` is like "old>new old2>new2"; `after` is as in `Cluster.apply`."""
    pairs = [move.split(">") for move in moves.split()]
    keys = tuple([(f"default/{old}", f"default/{new}") for old, new in pairs])
    return ApplyJobs(tuple([_job(*each) for each in after.items()]), prune, moves=keys)


@pytest.fixture
def c() -> Cluster:
    return Cluster()


@pytest.mark.parametrize("prune", ["file", None])
def test_a_moved_job_keeps_its_uid_slots_pause_problem_and_revisions(c: Cluster, prune: str | None) -> None:
    c.apply(old="timed")
    c.wait()
    c.end(FAILED, "old")
    c.must(PauseJob("default/old"))
    before, ledger = job(c.state, "old"), c.ledger("old")
    cursor = c.state.cursors[before.uid]
    assert c.must(file("old>new", prune, new="timed")) == 1
    after = job(c.state, "new")
    assert (list(c.state.job_uids), after.uid, after.paused) == (["default/new"], before.uid, True)
    assert (c.ledger("new"), c.state.cursors[after.uid], c.open()) == (ledger, cursor, ["failed new"])
    assert [each.definition.name for each in c.state.revisions[after.uid]] == ["old"]
    assert c.must(file("old>new", prune, new="timed")) == 0


@pytest.mark.parametrize("first", [{}, {"a": "timed"}, {"b": "timed"}, {"c": "timed"}])
def test_a_chain_of_names_leads_to_the_last_from_each_of_them(c: Cluster, first: dict[str, str]) -> None:
    c.apply(**first)
    uids = set(c.state.jobs)
    c.must(file("a>c b>c", c="timed"))
    assert list(c.state.job_uids) == ["default/c"]
    assert uids <= set(c.state.jobs)


def test_a_whole_flow_moves_in_any_order_and_runs(c: Cluster) -> None:
    c.apply(extract="", clean="extract", load="clean", gone="extract")
    assert c.must(file("extract>e clean>c", load="c", c="e", e="")) == 4
    c.begin("e")
    c.succeed("e", "c")
    assert c.seen_by("load")[1] == ["c", "e"]


def test_a_join_that_waits_keeps_the_end_of_a_moved_job(c: Cluster) -> None:
    c.apply(a="timed", b="timed", join="a b")
    c.wait()
    c.end(FAILED, "b")
    c.succeed("a")
    c.wait()
    c.succeed("a")
    c.must(file("a>a2 join>j", j="a2 b", a2="timed", b="timed"))
    c.succeed("b")
    assert c.seen_by("j")[1] == ["a2", "b"]


def test_the_retry_of_a_moved_job_completes_its_slot(c: Cluster) -> None:
    c.apply(a="timed", b="timed", join="a b")
    c.wait()
    c.succeed("a")
    run_id = c.end(FAILED, "b")
    c.must(file("a>a2 b>b2", a2="timed", b2="timed", join="a2 b2"))
    c.must(RunJob("default/b2", again=run_id))
    c.succeed("b2")
    assert c.seen_by("join")[1] == ["a2", "b2"]


@pytest.mark.parametrize(
    ("command", "message"),
    [
        (file("a>b b>a", None, a="", b=""), "default/a is still a job of this change"),
        (file("a>a", None, a=""), "default/a is still a job of this change"),
        (file("a>x a>y", None, x="", y=""), "job default/x has moved from default/a too"),
        (file("a>b", None, b=""), "both default/a and default/b exist"),
        (file("a>x b>x", None, x=""), "both default/b and default/a exist"),
        (file("up>x", None, x=""), "job default/down names it in `after`"),
        (file("up>x", None, x="", down="up"), "default/up"),
        (file("busy>x", None, x=""), "has a live run"),
        (file("a>x", None, x="missing"), "default/missing"),
    ],
)
def test_a_refused_move_changes_nothing(c: Cluster, command: ApplyJobs, message: str) -> None:
    c.apply(a="", b="", up="", down="up", busy="")
    c.begin("busy")
    before = deepcopy((c.state.jobs, c.state.job_uids, c.state.followers))
    verdict = apply(c.state, command, c.now_ms)
    assert isinstance(verdict, Refused)
    assert message in words(verdict.detail)
    assert (c.state.jobs, c.state.job_uids, c.state.followers) == before


def test_a_file_in_parts_moves_jobs_and_prunes_all_its_owners(c: Cluster) -> None:
    c.must(ApplyJobs(tuple([replace(_job(name, ""), owner=name) for name in ("a", "b", "c", "d")])))
    uid, moved = job(c.state, "a").uid, file("a>x", x="")
    c.must(StageJobs("f", JobsPart(0, moved.definitions, moves=moved.moves)))
    c.must(AdoptJobs("f", 1, "a", ("b", "c")))
    assert (sorted(c.state.job_uids), job(c.state, "x").uid) == (["default/d", "default/x"], uid)


def test_the_history_hears_of_a_move(c: Cluster) -> None:
    c.apply(old="timed")
    c.state.unwritten = []
    c.must(file("old>new", new="timed"))
    moves = [row for row in c.state.unwritten if isinstance(row, JobMove)]
    assert moves == [JobMove(c.state.now_ms, job(c.state, "new").uid, "default/old", "default/new")]


def test_a_job_that_is_deleted_while_a_plan_checks_its_move_is_no_obstacle(c: Cluster) -> None:
    c.apply(old="timed")
    steps = checks_of_file(c.state, file("old>new", new="timed"), ())
    assert next(steps) is None
    c.must(DeleteJob("default/old"))
    assert not any(steps)
