"""Backfills and pausing the cluster, over HTTP and on the command line."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.cli.errors import FAILED, NOT_FOUND
from peercron.core.apply.slots import ledger
from peercron.core.commands.runs import Backfill, PlaceRun, RetryFlow, RunJob
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.queries.slots import outcomes as slot_outcomes
from peercron.errors import Refused
from peercron.node.history.trimming import trim_by_age, trim_by_size
from tests.cli.conftest import Shell, shell
from tests.core.builders import finished
from tests.http_api.conftest import NOW_MS, Site
from tests.node.history.rows import row

__all__ = ["shell"]  # Tests use the fixture by its name. Without this line, the import would look unused.
#: The clock of the test node shows 2027-01-15T08:00:00Z.
RANGE = {"from": "2027-01-15T05:00:00Z", "to": "2027-01-15T07:30:00Z"}
SLOTS = [f"2027-01-15T0{hour}:00:00.000Z" for hour in (5, 6, 7)]


async def fill(site: Site, **more: Any) -> Any:
    return await site.ask("POST", "/v1/jobs/hello:backfill", RANGE | more)


async def test_a_backfill_runs_each_slot_once(site: Site) -> None:
    await site.put_job(every="1h")
    dry = await fill(site, dry_run=True)
    assert (dry.status, dry.json) == (200, {"job": "default/hello", "left_out": [], "slots": SLOTS, "runs": []})
    assert not site.node.state.runs
    made = await fill(site)
    assert (made.status, made.json["slots"], len(made.json["runs"])) == (202, SLOTS, 3)
    assert list(site.node.state.runs) == made.json["runs"]
    again = await fill(site)
    assert (again.status, again.json["slots"], again.json["left_out"]) == (200, [], SLOTS)


async def test_a_backfill_that_is_sent_again_has_the_same_response(site: Site) -> None:
    await site.put_job(every="1h")
    headers = {"Idempotency-Key": "abc"}
    first, second = [await site.ask("POST", "/v1/jobs/hello:backfill", RANGE, headers=headers) for _ in range(2)]
    assert (second.status, second.json) == (first.status, first.json) == (202, first.json)
    assert (first.json["slots"], first.json["left_out"], len(site.node.state.runs)) == (SLOTS, [], 3)


@pytest.mark.parametrize(
    ("more", "path"),
    [
        ({"from": "yesterday"}, "from"),
        ({"from": "2027-01-15T07:40:00Z"}, "to"),
        ({"to": "2027-01-15T09:00:00Z"}, "to"),
        ({"from": "2027-01-15T07:10:00Z"}, "from"),
        ({"from": "2026-01-15T07:10:00Z"}, "to"),
        ({"untill": 1}, "untill"),
        ({"at_once": 0}, "at_once"),
    ],
)
async def test_the_error_names_the_invalid_field(site: Site, more: dict[str, Any], path: str) -> None:
    await site.put_job(every="1h")
    answer = await fill(site, **more)
    assert (answer.status, answer.json["errors"][0]["path"]) == (422, path)


async def test_a_range_before_1970_is_rejected(site: Site) -> None:
    await site.put_job(every="1h")
    for dry in (True, False):
        answer = await fill(site, **{"from": "0001-01-01T00:00:00+14:00", "to": "0001-01-02T00:00:00Z"}, dry_run=dry)
        assert (answer.status, answer.json["errors"][0]["path"]) == (422, "from")


async def test_the_cluster_is_paused_and_resumed(site: Site) -> None:
    job = await site.put_job()
    assert (await site.ask("POST", "/v1/cluster:pause")).status == 200
    assert site.node.state.paused
    assert (await site.get("/v1/jobs/hello")).json["next"] is None
    assert (await site.ask("POST", "/v1/cluster:resume")).status == 200
    assert not site.node.state.paused
    assert job["paused"] is False


def test_the_command_line_can_backfill_a_job_and_pause_the_cluster(shell: Shell) -> None:
    shell.ok("job", "add", "hello", "--every", "1h", "--shell", "true")
    args = ("job", "backfill", "hello", "--from", RANGE["from"], "--to", RANGE["to"])
    assert shell.ok(*args, "--dry-run").splitlines() == [*SLOTS, "3 slots would be run"]
    assert shell.ok(*args, "--dry-run", "--at-once", "2").splitlines()[-1] == "3 slots would be run"
    assert "3 slots will be run" in shell.ok(*args).splitlines()
    assert shell.ok(*args) == "0 slots will be run; 3 left out (already succeeded or still active)\n"
    assert "the cluster is paused" in shell.ok("pause")
    assert shell.ok("resume") == "the cluster is resumed\n"


async def test_a_backfill_can_run_several_flows_at_once(site: Site) -> None:
    await site.put_job("first", every="1h")
    await site.put_job("second", every=None, after=["first"])
    assert (await site.ask("POST", "/v1/jobs/first:backfill", RANGE | {"at_once": 2})).status == 202
    flows = (await site.get("/v1/flows")).json["flows"]
    assert [flow["scheduled_for"] for flow in flows] == SLOTS[::-1], "the newest slot first"
    assert [flow.beside for flow in site.node.state.flows.values()] == [2, 2, 2]


async def chain(site: Site) -> None:
    """Create hello → load → tidy, where tidy runs only after a failure."""
    await site.put_job(every="1h")
    await site.put_job("load", every=None, after=["hello"])
    await site.put_job("tidy", every=None, after=["load"], require="any_failed")


async def end_runs(site: Site, *, failing: str = "", until: str = "") -> None:
    """End all runs. Those of the job `failing` fail. Stop when the job `until` is running."""
    state = site.node.state
    while state.runs:
        for run_id in tuple(state.unplaced):
            await site.node.do(PlaceRun(run_id))
        run = next(run for run in state.runs.values() if run.state is RunState.RUNNING)
        if run.job_key == f"default/{until}":
            return
        fails = run.job_key == f"default/{failing}"
        await site.node.do(finished(run, AttemptState.FAILED if fails else AttemptState.SUCCEEDED))


async def due(site: Site) -> list[str]:
    answer = await fill(site, dry_run=True)
    assert answer.status == 200, answer.text
    return answer.json["slots"]


@pytest.fixture
def small_ledger(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (ledger, slot_outcomes):
        monkeypatch.setattr(module, "LEDGER_KEPT_PER_JOB", 5)


async def push_out_of_ledger(site: Site) -> None:
    await due(site)  # the history takes the rows
    for _ in range(5):
        await site.node.do(RunJob("default/hello"))
        await end_runs(site)
    site.node.history.file.add((), NOW_MS)


async def test_a_slot_whose_last_step_failed_runs_again(site: Site) -> None:
    await chain(site)
    await fill(site)
    await end_runs(site, failing="load")
    assert await due(site) == SLOTS
    assert (await fill(site)).json["slots"] == SLOTS
    await end_runs(site)
    assert await due(site) == [], "a step that was not needed is no failure"


async def test_a_slot_is_left_out_while_a_later_step_runs(site: Site) -> None:
    await chain(site)
    await fill(site, to=SLOTS[0])
    await end_runs(site, until="load")
    assert await due(site) == SLOTS[1:]


async def test_a_slot_that_a_retry_has_repaired_is_left_out(site: Site) -> None:
    await chain(site)
    first = (await fill(site)).json["runs"][0]
    await end_runs(site, failing="load")
    await site.node.do(RetryFlow(first))
    await end_runs(site)
    assert await due(site) == SLOTS[1:]


async def test_a_success_stays_one_after_a_failed_forced_run_until_a_step_is_added(site: Site) -> None:
    await chain(site)
    await fill(site)
    await end_runs(site)
    await fill(site, force=True)
    await end_runs(site, failing="load")
    assert await due(site) == []
    await site.put_job("publish", every=None, after=["load"])
    assert await due(site) == SLOTS


async def test_a_second_backfill_runs_only_the_steps_that_the_first_has_left_undone(site: Site) -> None:
    await site.put_job(every="1h")
    for name in ("left", "right"):
        await site.put_job(name, every=None, after=["hello"])
    for name in ("left", "right"):
        await fill(site)
        await end_runs(site, failing=name)
    assert await due(site) == [], "`right` had succeeded, so it could not fail"


@pytest.mark.usefixtures("small_ledger")
async def test_the_history_knows_the_slots_that_the_ledger_has_dropped(site: Site) -> None:
    await chain(site)
    await fill(site, to=SLOTS[0])
    await end_runs(site)
    await fill(site, to=SLOTS[1])
    await end_runs(site, failing="load")
    await push_out_of_ledger(site)
    assert await due(site) == (await fill(site)).json["slots"] == SLOTS[1:]
    assert [run.job_key for run in site.node.state.runs.values() if run.attempts] == ["default/load"]


def lose_history(site: Site, how: str) -> None:
    history = site.node.history
    connection = history.file._connected()

    async def refuse(_question: Any) -> Any:
        raise Refused("not_ready", "the history file cannot be read")

    if how == "cannot be read":
        history.ask = refuse
    elif how == "--keep-history":
        trim_by_age(connection, NOW_MS + 1, {})
    elif how == "--history-max":
        trim_by_size(connection, 1)
    else:
        connection.execute("DELETE FROM runs")
        history.file.add_gap(0, NOW_MS)
    site.node.state.unwritten = []


LOSSES = ["cannot be read", "--keep-history", "--history-max", "gap"]


@pytest.mark.usefixtures("small_ledger")
@pytest.mark.parametrize("how", LOSSES)
async def test_a_backfill_is_refused_if_the_outcomes_are_unknown(site: Site, how: str) -> None:
    await site.put_job(every="1h")
    await fill(site)
    await end_runs(site)
    await push_out_of_ledger(site)
    lose_history(site, how)
    for dry_run in (True, False):
        answer = await fill(site, dry_run=dry_run)
        assert (answer.status, answer.json["code"]) == (409, "conflict")
        assert all(part in answer.json["detail"] for part in ("3 slots", SLOTS[0], SLOTS[2], how, "--force"))
    assert not site.node.state.runs
    assert (await fill(site, force=True)).json["slots"] == SLOTS


@pytest.mark.parametrize("how", LOSSES)
async def test_a_whole_ledger_needs_no_history(site: Site, how: str) -> None:
    await chain(site)
    await fill(site, to=SLOTS[0])
    await end_runs(site)
    await due(site)
    lose_history(site, how)
    assert await due(site) == SLOTS[1:]


@pytest.mark.parametrize("until", ["hello", "load", ""])
async def test_a_slot_that_another_backfill_has_taken_up_meanwhile_does_not_run_twice(site: Site, until: str) -> None:
    await chain(site)
    late = Backfill("default/hello", (NOW_MS - 3 * 3_600_000,), judged_index=site.node.state.index)
    await fill(site, to=SLOTS[0])
    await end_runs(site, until=until)
    assert (await site.node.do(late)).value == 0


async def test_a_retry_that_was_skipped_does_not_count(site: Site) -> None:
    await chain(site)
    first = (await fill(site, to=SLOTS[0])).json["runs"][0]
    await end_runs(site, failing="load")
    await site.node.do(RunJob("default/hello"))
    await site.node.do(RunJob("default/hello", again=first))
    await end_runs(site)
    await site.node.do(RetryFlow(first, "default/load"))
    await end_runs(site)
    assert await due(site) == SLOTS[1:]


@pytest.mark.parametrize("dry_run", [True, False])
async def test_the_answer_names_the_days_that_had_a_success_under_the_old_schedule(site: Site, dry_run: bool) -> None:
    days = {"from": "2027-01-12T00:00:00Z", "to": "2027-01-14T12:00:00Z"}
    await site.put_job(every=None, schedule="0 2 * * *")
    (run_id,) = (await fill(site, **days | {"to": "2027-01-12T12:00:00Z"})).json["runs"]
    await end_runs(site)
    await site.put_job(every=None, schedule="30 2 * * *")
    assert (await fill(site, **days, dry_run=dry_run)).json.get("same_day") == [
        {"slot": "2027-01-12T02:30:00.000Z", "succeeded_slot": "2027-01-12T02:00:00.000Z", "run": run_id}
    ]


async def test_the_other_slots_of_a_day_are_no_reason_for_a_warning(site: Site) -> None:
    await site.put_job(every="1h")
    await fill(site, to=SLOTS[0])
    await end_runs(site)
    assert "same_day" not in (await fill(site)).json


def test_the_command_line_lists_follows_and_cancels_a_backfill(shell: Shell) -> None:
    shell.ok("job", "add", "hello", "--every", "1h", "--shell", "true", "--paused")
    said = shell.ok("job", "backfill", "hello", "--from", RANGE["from"], "--to", RANGE["to"])
    (row,) = shell.json("backfill", "list", "--job", "hello")
    assert ("peercron job resume hello" in said, f"peercron backfill cancel {row['id']}" in said) == (True, True)
    assert "waits until its job or the cluster is resumed (3 queued)" in shell.ok("backfill", "show", row["id"])
    assert shell.ok("backfill", "cancel", row["id"]) == f"backfill {row['id']} of hello: cancelled (3 cancelled)\n"
    assert "3 cancelled" in shell.ok("backfill", "list")
    codes = [shell("backfill", *args).exit_code for args in (("show", row["id"], "--wait"), ("show", "1/m1"))]
    assert codes == [FAILED, NOT_FOUND]


async def test_the_backfill_of_a_later_step_is_refused_with_advice(site: Site) -> None:
    await site.ask("PUT", "/v1/jobs/first", {"name": "first", "every": "1h", "shell": "true"})
    await site.ask("PUT", "/v1/jobs/hello", {"name": "hello", "after": ["first"], "shell": "true"})
    refused = await fill(site)
    assert (refused.status, "backfill the scheduled job before it" in refused.json["detail"]) == (422, True)


@pytest.mark.usefixtures("small_ledger")
async def test_a_refused_backfill_says_why_a_gap_cannot_be_filled(site: Site) -> None:
    await site.put_job(every="1h")
    await fill(site)
    await end_runs(site)
    await push_out_of_ledger(site)
    lose_history(site, "gap")
    assert "is copying" in (await fill(site)).json["detail"]
    site.node.history.copy_problem = "the cluster has no secret"
    detail = (await fill(site)).json["detail"]
    assert "cannot copy them: the cluster has no secret" in detail
    assert "is copying" not in detail


@pytest.mark.parametrize("listed", [RunState.MISSED, RunState.LOST, RunState.CANCELLED])
async def test_a_success_from_before_a_recovery_counts_although_the_ledger_lacks_it(site: Site, listed) -> None:
    await site.put_job(every="1h")
    uid, slot_ms = site.node.state.job_uids["default/hello"], NOW_MS - 3_600_000
    run_id = ledger.run_id_of_slot(uid, slot_ms)
    ledger.record_slot(site.node.state, uid, run_id, slot_ms, listed, "late")
    assert await due(site) == SLOTS
    site.node.history.file.add([row(slot_ms, "hello", run_id=run_id, job_uid=uid)])
    assert await due(site) == SLOTS[:2]


@pytest.mark.usefixtures("small_ledger")
@pytest.mark.parametrize("is_old", [False, True])
async def test_a_new_last_step_is_backfilled_without_the_good_steps(site: Site, is_old: bool) -> None:
    await site.put_job(every="1h")
    await fill(site)
    await end_runs(site)
    if is_old:
        await push_out_of_ledger(site)
    await site.ask("PUT", "/v1/jobs/alarm", {"after": ["hello"], "require": "any_failed", "shell": "true"})
    assert await due(site) == []
    for name, before in (("load", "hello"), ("mail", "load")):
        await site.ask("PUT", f"/v1/jobs/{name}", {"after": [before], "shell": "true"})
        assert (await fill(site)).json["slots"] == SLOTS
        ran = []
        while running := [run for run in site.node.state.runs.values() if run.live_attempt]:
            ran.append(running[0].job_key)
            await site.node.do(finished(running[0]))
        assert (ran, await due(site)) == ([f"default/{name}"] * 3, [])
