"""A restore repeats no known success, starts no work with at_most_once of the lost time, and its preview is right."""

from __future__ import annotations

import pytest

from peercron.core.model.runs import AttemptState, Run
from peercron.core.planner.planner import Planner
from peercron.core.queries.flows.step_results import earlier_results
from peercron.core.queries.runs.lookups import entries_of
from peercron.core.row_copies import replace
from peercron.errors import Refused
from peercron.node.history.history_file import Gap
from peercron.node.restores.merged_successes import end_succeeded_runs
from tests.core.builders import done, finished, started
from tests.core.invariants import violations
from tests.http_api.conftest import NOW_MS, Site, StartSite
from tests.http_api.routes.jobs.test_merged_runs import merge

HOUR = 3_600_000
ONCE = {"guarantee": "at_most_once"}
ALL = {"misfire": {"policy": "all", "window": "1d"}, "overlap": "queue_all"}


def work(site: Site, hours: float, *, failing: tuple[str, ...] = (), hanging: tuple[str, ...] = ()) -> list[str]:
    """Let the leader and the nodes work at this many hours after NOW_MS. Returns "job@hour" for each ended attempt."""
    state, ended = site.node.state, []
    now_ms = state.now_ms = max(state.now_ms, NOW_MS + int(hours * HOUR))
    planner = Planner(state, leading_since_ms=now_ms)
    for _ in range(100):
        for command in planner.plan(now_ms):
            planner.settle(command, done(state, command, now_ms))
        for run in [run for run in state.runs.values() if run.live_attempt and name_of(run) not in hanging]:
            done(state, started(run), now_ms)
            outcome = AttemptState.FAILED if name_of(run) in failing else AttemptState.SUCCEEDED
            done(state, finished(run, outcome, finished_ms=now_ms), now_ms)
            ended.append(f"{name_of(run)}@{(run.slot_ms - NOW_MS) // HOUR}")
    planner.close()
    assert not list(violations(state))
    return sorted(ended)


def name_of(run: Run) -> str:
    return run.job_key.removeprefix("default/")


async def hourly(site: Site, name: str, **table) -> None:
    await site.put_job(name, every=None, schedule="0 * * * *", timezone="UTC", **table)


async def step(site: Site, name: str, *after: str, **table) -> None:
    await site.put_job(name, every=None, after=list(after), **table)


async def save(site: Site) -> bytes:
    await site.get("/v1/history")  # opens the file
    return (await site.get("/v1/snapshot")).body


async def preview(site: Site, file: bytes, query: str = ""):
    answer = await site.ask("POST", f"/v1/snapshot:preview{query}", file)
    assert answer.status == 200, answer.text
    return answer.json


def jobs_in(slots) -> list[str]:
    return [slot["job"].removeprefix("default/") for slot in slots["slots"]]


async def restore(site: Site, file: bytes, query: str = ""):
    await site.get("/v1/history")
    site.node.state.now_ms += 1_000
    answer = await site.ask("PUT", f"/v1/snapshot?force=1{query}", file)
    assert answer.status == 200, answer.text
    return answer.json


def outcomes(site: Site, name: str) -> list[str]:
    state = site.node.state
    return [entry.outcome.value for entry in entries_of(state, state.job_uids[f"default/{name}"])]


@pytest.mark.parametrize("misfire", ["latest", "earliest", "skip", "all"])
@pytest.mark.parametrize("hours", [1, 3])
async def test_no_misfire_policy_repeats_a_success(site: Site, misfire: str, hours: int) -> None:
    await hourly(site, "a", misfire={"policy": misfire, "window": "1d"}, overlap="queue_all")
    file = await save(site)
    assert [work(site, hour + 1) for hour in range(hours)] == [[f"a@{hour + 1}"] for hour in range(hours)]
    await restore(site, file)
    assert (work(site, hours), work(site, hours + 1)) == ([], [f"a@{hours + 1}"])


async def test_only_the_slots_without_a_success_run_and_the_preview_names_them(site: Site) -> None:
    await hourly(site, "a", **ALL)
    await hourly(site, "once", **ALL, **ONCE)
    file = await save(site)
    for hour in (1, 2, 3):
        work(site, hour, failing=("a", "once") * (hour == 2))
    index, shown = site.node.state.index, await preview(site, file)
    assert [jobs_in(shown[kind]) for kind in ("starting", "not_started")] == [["a"], ["once"]]
    assert (shown["succeeded"]["count"], shown["notes"], site.node.state.index) == (4, [], index)
    await restore(site, file)
    assert (work(site, 3), sorted(outcomes(site, "once"))) == (["a@2"], ["missed", "skipped", "skipped"])
    assert work(site, 4) == ["a@4", "once@4"]


async def test_a_success_before_an_excluded_day_is_not_repeated(site: Site) -> None:
    assert (await site.ask("PUT", "/v1/calendars/off", {"days": ["2027-01-16"]})).status in (200, 201)
    await hourly(site, "a", calendar={"exclude": ["off"]}, misfire={"policy": "latest", "window": "2d"})
    file = await save(site)
    assert [work(site, 15), work(site, 20)] == [["a@15"], []]
    await restore(site, file)
    assert work(site, 20) == []


@pytest.mark.parametrize("edit", ["delete", "recreate", "move", "move and delete"])
async def test_a_success_counts_whatever_became_of_its_job(site: Site, edit: str) -> None:
    await hourly(site, "a")
    file = await save(site)
    if edit == "recreate":
        await site.ask("DELETE", "/v1/jobs/a")
        await hourly(site, "a")
    assert work(site, 1) == ["a@1"]
    if "move" in edit:
        assert (await site.ask("POST", "/v1/jobs/a:move", {"name": "b"})).status == 200
    if "delete" in edit:
        assert (await site.ask("DELETE", "/v1/jobs/" + ("b" if "move" in edit else "a"))).status == 200
    await restore(site, file)
    assert work(site, 1) == []


async def test_a_second_restore_repeats_no_success_of_a_renamed_job(site: Site) -> None:
    await hourly(site, "a")
    file = await save(site)
    await site.ask("POST", "/v1/jobs/a:move", {"name": "b"})
    assert work(site, 1) == ["b@1"]
    for _ in range(2):
        await restore(site, file)
        assert work(site, 1) == []


async def test_a_snapshot_from_after_a_restore_keeps_the_successes_of_that(site: Site) -> None:
    for name in "ab":
        await hourly(site, name)
    await step(site, "join", "a", "b")
    file = await save(site)
    assert work(site, 1) == ["a@1", "b@1", "join@1"]
    await restore(site, file)
    await restore(site, await save(site))
    assert work(site, 1) == []


async def test_a_job_that_has_taken_the_name_of_another_does_not_do_its_work(site: Site) -> None:
    for name in "ab":
        await hourly(site, name)
    file = await save(site)
    await site.ask("DELETE", "/v1/jobs/a")
    await site.ask("POST", "/v1/jobs/b:move", {"name": "a"})
    assert work(site, 1) == ["a@1"]
    await restore(site, file)
    assert work(site, 1) == ["a@1"]


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_job_of_a_wrong_file_does_not_do_the_work_of_one_with_its_uid(site: Site, is_deleted: bool) -> None:
    await hourly(site, "a")
    state, file = site.node.state, await save(site)
    ((uid, job),) = state.jobs.items()
    state.jobs[uid] = replace(job, created_ms=job.created_ms - 1)  # as if another cluster had created it
    await site.ask("POST", "/v1/jobs/a:move", {"name": "foreign"})
    await restore(site, await save(site))
    assert work(site, 1) == ["foreign@1"]
    if is_deleted:
        await site.ask("DELETE", "/v1/jobs/foreign")
    await restore(site, file)
    assert work(site, 1) == ["a@1"]


async def test_a_success_from_before_the_snapshot_does_not_count_for_its_repetition(site: Site) -> None:
    await hourly(site, "a")
    await step(site, "b", "a")
    await step(site, "c", "b")
    work(site, 1)
    site.node.state.now_ms += 1
    (entry,) = entries_of(site.node.state, site.node.state.job_uids["default/a"])
    assert (await site.ask("POST", f"/v1/runs/{entry.run_id.replace('/', '%2F')}:retry")).status == 202
    assert work(site, 1.1, hanging=("b",)) == ["a@1"]
    file = await save(site)
    assert work(site, 1.2, failing=("b",)) == ["b@1"]
    await restore(site, file)
    assert work(site, 1.3) == ["b@1", "c@1"]


@pytest.mark.parametrize("was_live", [False, True])
@pytest.mark.parametrize("before", [("a",), ("a", "b")], ids=["step", "join"])
async def test_a_step_knows_that_it_lacks_the_result_of_a_success(site: Site, before, was_live: bool) -> None:
    for name in before:
        await hourly(site, name)
    await step(site, "next", *before)
    work(site, was_live, hanging=before)
    file = await save(site)
    work(site, 1.1, failing=("next",))
    await restore(site, file)
    work(site, 1.2, hanging=("next",))
    (run,) = site.node.state.runs.values()
    told = "; ".join(earlier_results(site.node.state, run).gaps.values())
    assert [name for name in before if f"{name} had already succeeded" in told] == [*before]


async def test_a_flow_goes_on_with_the_steps_that_have_not_succeeded(site: Site) -> None:
    await hourly(site, "a")
    for name, table in (("done", {}), ("failed", {}), ("once", ONCE)):
        await step(site, name, "a", **table)
    await step(site, "last", "failed")
    file = await save(site)
    work(site, 1, failing=("failed", "once"))
    shown = await preview(site, file)
    assert [jobs_in(shown[kind]) for kind in ("starting", "not_started")] == [["failed"], ["once"]]
    # The id of a step comes from its place in the log, so no preview can know it.
    assert [slot["run"] for kind in ("starting", "not_started") for slot in shown[kind]["slots"]] == [None, None]
    await restore(site, file)
    assert (work(site, 1), outcomes(site, "once")) == (["failed@1", "last@1"], ["missed"])
    missed = (await site.get("/v1/jobs/once/ledger")).json["ledger"]
    (run_id,) = [entry["run"] for entry in missed if entry["outcome"] == "missed"]
    assert (await site.ask("POST", f"/v1/runs/{run_id.replace('/', '%2F')}:retry")).status == 202
    assert work(site, 1) == ["once@1"]


@pytest.mark.parametrize("failing", [(), ("last",)])
async def test_a_join_and_its_steps_repeat_no_success(site: Site, failing) -> None:
    for name in "ab":
        await hourly(site, name)
    await step(site, "join", "a", "b")
    await step(site, "last", "join")
    file = await save(site)
    assert work(site, 1, failing=failing) == ["a@1", "b@1", "join@1", "last@1"]
    await restore(site, file)
    assert work(site, 1) == ["last@1"] * len(failing)


@pytest.mark.parametrize("begun_by", ["schedule", "hand"])
@pytest.mark.parametrize("table", [{}, ONCE, {"mode": "parallel"}, {"mode": "queue", "queue": "q"}], ids=str)
async def test_a_run_that_was_live_in_the_snapshot_is_not_repeated(site: Site, table, begun_by: str) -> None:
    await hourly(site, "a", **table)
    await step(site, "next", "a")
    hour = int(begun_by == "schedule")
    if not hour:
        await site.run_job("a")
    work(site, hour, hanging=("a",))
    file = await save(site)
    assert work(site, hour + 0.1) == [f"a@{hour}", f"next@{hour}"]
    shown = await preview(site, file)
    await restore(site, file)
    assert work(site, hour + 0.2) == []
    assert (jobs_in(shown["starting"]), jobs_in(shown["succeeded"])[:1]) == ([], ["a"])


@pytest.mark.parametrize("has_node", [True, False])
async def test_a_run_with_at_most_once_that_waited_in_the_snapshot_is_not_started(site: Site, has_node: bool) -> None:
    await hourly(site, "a", **ONCE, jitter=None if has_node else "10m")
    work(site, 1, hanging=("a",))
    assert [bool(run.attempts) for run in site.node.state.runs.values()] == [has_node]
    file = await save(site)
    assert work(site, 1.5, failing=("a",)) == ["a@1"]
    shown = await preview(site, file)
    await restore(site, file)
    assert (work(site, 1.6), outcomes(site, "a"), jobs_in(shown["not_started"])) == ([], ["lost"], ["a"])


async def test_a_new_job_with_at_most_once_still_runs_a_slot_just_before_the_restore(site: Site) -> None:
    await restore(site, await save(site))
    await site.put_job("a", every=None, at="2027-01-15T08:00:00Z", **ONCE)
    assert work(site, 0) == ["a@0"]


async def test_a_paused_restore_starts_no_slot_until_the_resume(site: Site) -> None:
    await hourly(site, "a")
    file = await save(site)
    work(site, 1, failing=("a",))
    assert jobs_in((await preview(site, file, "?paused=1"))["starting"]) == []
    await restore(site, file, "&paused=1")
    assert (work(site, 1), work(site, 2)) == ([], [])
    await site.ask("POST", "/v1/cluster:resume")
    assert work(site, 3) == ["a@3"]


@pytest.mark.parametrize(("edit", "table"), [("none", {}), ("move", {}), ("recreate", ALL)])
async def test_a_backfill_after_a_paused_restore_repeats_no_success(site: Site, edit: str, table) -> None:
    await hourly(site, "a", **table)
    file = await save(site)
    if edit == "move":
        await site.ask("POST", "/v1/jobs/a:move", {"name": "b"})
    elif edit == "recreate":
        await site.ask("DELETE", "/v1/jobs/a")
        await hourly(site, "a", **table)
    assert [len(work(site, 1)), len(work(site, 2, failing=("a", "b")))] == [1, 1]
    await restore(site, file, "&paused=1")
    await site.ask("POST", "/v1/cluster:resume")
    assert work(site, 2.1) == []
    site.clock.advance(2.1 * 3_600)
    period = {"from": "2027-01-15T08:30:00Z", "to": "2027-01-15T10:00:01Z"}
    assert (await site.ask("POST", "/v1/jobs/a:backfill", period)).status == 202
    assert work(site, 2.2) == ["a@2"]


@pytest.mark.parametrize(("hours", "expected"), [(1.1, ["b@1", "join@1", "last@1"]), (1.35, ["b@1"])])
async def test_a_join_with_at_most_once_starts_if_its_partner_is_after_the_restore(site: Site, hours, expected) -> None:
    await hourly(site, "a")
    await site.put_job("b", every=None, schedule="20 * * * *", timezone="UTC")
    await step(site, "join", "a", "b", **ONCE)
    await step(site, "last", "join", **ONCE)
    assert [work(site, 0.4), work(site, 1)] == [["b@0"], ["a@1"]]
    file = await save(site)
    site.node.state.now_ms = NOW_MS + int(hours * HOUR)
    await restore(site, file)
    assert work(site, 1.4) == expected


@pytest.mark.parametrize("lack", ["a gap", "no file"])
@pytest.mark.parametrize("other_knows", [True, False])
async def test_a_member_asks_the_others_for_what_its_history_lacks(start_site: StartSite, lack, other_knows) -> None:
    whole, lacking = await start_site("n1"), await start_site("n2")
    await hourly(whole, "a")
    file = await save(whole)
    work(whole, 1)
    await whole.ask("DELETE", "/v1/jobs/a")
    await whole.get("/v1/history")
    whole.node.state.ledger.clear()  # as after many further deletions
    whole.node.state.ended_runs.clear()
    whole.node.state.recent_runs.clear()
    gap = Gap(NOW_MS, NOW_MS + HOUR)
    if not other_knows:
        whole.node.history.file.close()
        whole.node.history.ask = lambda _: refuse()
    history = lacking.node.history
    history.file.open()

    async def refuse():
        raise Refused("not_ready", "the history file cannot be read")

    async def ask(question):
        return history.file.read(question) if lack == "a gap" else await refuse()

    history.ask, history.gaps = ask, [gap]
    answer = (await lacking.ask("PUT", "/v1/snapshot?force=1", file)).json
    assert work(whole, 1) == ["a@1"] * (not other_knows)
    assert any("may run again" in note for note in answer.get("notes", ())) != other_knows


@pytest.mark.parametrize(("outcome", "is_live"), [("succeeded", False), ("failed", True)])
async def test_a_run_of_the_old_cluster_ends_when_a_member_brings_its_success(site: Site, outcome, is_live) -> None:
    await hourly(site, "a")
    work(site, 1, hanging=("a",))
    state, (run,) = site.node.state, site.node.state.runs.values()
    state.now_ms = state.lost_through_ms = NOW_MS + HOUR + 1
    await merge(site, "a", run.slot_ms, outcome=outcome)
    await end_succeeded_runs(site.node)
    assert (run.id in state.runs, list(violations(state))) == (is_live, [])


async def test_the_preview_names_the_secrets_that_change_and_no_value(site: Site) -> None:
    site.node.settings = replace(site.node.settings, secret=b"s" * 32)
    for name in ("kept", "changed", "deleted"):
        await site.ask("PUT", f"/v1/secrets/shop/{name}", {"value": "hunter2"})
    file = await save(site)
    site.node.state.now_ms += 1
    for name in ("changed", "new"):
        await site.ask("PUT", f"/v1/secrets/shop/{name}", {"value": "hunter3"})
    await site.ask("DELETE", "/v1/secrets/shop/deleted")
    shown = await preview(site, file)
    assert (shown["secrets_going_back"], shown["secrets_vanishing"]) == (["shop/changed", "shop/deleted"], ["shop/new"])
    assert "hunter" not in str(shown)
