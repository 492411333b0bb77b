"""The routes of revisions, and those that an editor needs: a draft's plan, conditional saving, and a move."""

from __future__ import annotations

import tomllib

import pytest

from peercron.core.commands.runs import AttemptFinished
from peercron.core.model.runs import AttemptState
from tests.http_api.conftest import NOW_MS, Site

JOB = "/v1/jobs/hello"
TOML = {"Content-Type": "application/toml"}
TEXT = 'owner = "infra.git"\n[[jobs]]\nname = "hello"\nschedule = "*/30 * * * *"\nshell = "true"\n'


def matching(job):
    return {"If-Match": f'"{job["revision"]}"'}


async def end_run(site: Site, outcome: AttemptState, name: str = "hello") -> str:
    run = await site.run_job(name)
    await site.node.do(AttemptFinished(run["id"], run["attempts"][0]["token"], outcome, NOW_MS))
    return run["id"]


async def test_revisions_are_listed_with_their_changes_and_their_runs(site: Site) -> None:
    await site.put_job(timeout="10m")
    await end_run(site, AttemptState.SUCCEEDED)
    job = await site.put_job(timeout="15m")
    await end_run(site, AttemptState.SUCCEEDED)
    run_id = await end_run(site, AttemptState.FAILED)
    listed = (await site.get(f"{JOB}/revisions")).json
    rows = [(row["number"], row["summary"], row["current"], row["runs"], row["failed"]) for row in listed["revisions"]]
    assert rows == [(2, "Timeout 10 min → 15 min", True, 2, 1), (1, "Created", False, 1, 0)]
    assert listed["revisions"][0]["diff"][-2:] == ['- timeout = "10m"', '+ timeout = "15m"']
    assert (listed["revision"], job["revision_number"]) == (job["revision"], 2)
    assert (await site.get(f"/v1/runs/{run_id}")).json["revision_number"] == 2
    assert [row["revision_number"] for row in (await site.get(f"{JOB}/ledger")).json["ledger"]] == [1, 2, 2]
    history = (await site.get("/v1/history?job=hello")).json["runs"]
    assert sorted(row["revision_number"] for row in history) == [1, 2, 2]


async def test_any_two_revisions_are_compared_and_one_is_read(site: Site) -> None:
    await site.put_job()
    await site.put_job(lock="cards")
    await site.put_job(lock="cards", timeout="1m")
    compared = (await site.get(f"{JOB}/diff?from=3&to=1")).json
    assert (compared["from"], compared["to"], sorted(compared["keys"])) == (3, 1, ["lock", "timeout"])
    assert (await site.get(f"{JOB}/diff")).json["summary"] == "Timeout added"
    second = (await site.get(f"{JOB}/revisions/2")).json
    assert tomllib.loads(second["toml"])["jobs"] == [{"name": "hello"} | second["definition"]]
    for path in ("/revisions/4", "/revisions/x", "/diff?from=9"):
        assert (await site.get(JOB + path)).status == 404


async def test_a_password_that_was_taken_out_of_a_job_is_hidden_but_restored(site: Site) -> None:
    await site.put_job(shell="curl https://ann:hunter2@db/")
    await site.put_job()
    for path, mask in (("/revisions", "***"), ("/revisions/1", "<hidden>"), ("/diff", "***")):
        assert f"ann:{mask}@db" in (text := (await site.get(JOB + path)).text)
        assert "hunter2" not in text
    await site.ask("POST", f"{JOB}:rollback")
    assert "hunter2" in (await site.get(JOB)).json["shell"]


async def test_a_rollback_is_shown_first_and_refused_after_another_change(site: Site) -> None:
    await site.put_job(timeout="10m")
    await site.put_job(timeout="15m")
    shown = (await site.ask("POST", f"{JOB}:rollback", {"dry_run": True})).json
    assert (shown["restored"], shown["revision_number"], shown["summary"]) == (1, 3, "Timeout 15 min → 10 min")
    newest = await site.put_job(timeout="20m")
    assert (await site.ask("POST", f"{JOB}:rollback", {"number": 1}, headers=matching(shown))).status == 412
    headers = matching(newest) | {"Idempotency-Key": "once"}
    first, again = [await site.ask("POST", f"{JOB}:rollback", {"number": 1}, headers=headers) for _ in range(2)]
    assert first.json == again.json
    assert (first.json["revision_number"], (await site.get(JOB)).json["timeout"]) == (4, "10m")


async def test_toml_creates_only_a_new_job_and_replaces_only_the_seen_one(site: Site) -> None:
    seen = (await site.ask("POST", "/v1/jobs", TEXT, headers=TOML)).json
    assert (seen["owner"], "changed_from" in seen) == ("infra.git", False)
    assert (await site.ask("POST", "/v1/jobs", TEXT, headers=TOML)).status == 409
    edited = TEXT + 'timeout = "1m"\n'
    assert (await site.ask("PUT", JOB, edited, headers=TOML | matching(seen))).status == 200
    assert (await site.ask("PUT", JOB, TEXT, headers=TOML | matching(seen))).status == 412
    for wrong in (TEXT.replace("hello", "hi"), "", TEXT + '[[jobs]]\nname = "b"\nshell = "true"\n'):
        assert (await site.ask("PUT", JOB, wrong, headers=TOML)).status == 422


async def test_an_etag_does_not_match_a_job_that_was_created_anew(site: Site) -> None:
    seen = await site.put_job()
    await site.ask("DELETE", JOB)
    await site.put_job()
    assert (await site.ask("PUT", JOB, {"shell": "false"}, headers=matching(seen))).status == 412


OBJECTS = {
    JOB: {"shell": "true"},
    "/v1/state/default/k": {"a": 1},
    "/v1/queues/default/q": {},
    "/v1/pools/p": {"size": 1},
    "/v1/calendars/c": {"days": ["2027-01-01"]},
    "/v1/channels/ops": {"target": "ops@example.org"},
}


async def test_if_match_never_creates_and_if_none_match_never_replaces(site: Site) -> None:
    for path, body in OBJECTS.items():
        conditions = ["If-Match"], ["If-Match", "If-None-Match"], ["If-None-Match"], ["If-None-Match"], ["If-Match"]
        answers = [await site.ask("PUT", path, body, headers=dict.fromkeys(names, "*")) for names in conditions]
        assert [answer.status if answer.status > 299 else 200 for answer in answers] == [412, 412, 200, 412, 200], path


async def test_a_job_moves_with_its_edits_and_its_history(site: Site) -> None:
    seen = await site.put_job()
    await end_run(site, AttemptState.SUCCEEDED)
    await site.get("/v1/history")
    await site.put_job("taken")
    assert (await site.ask("POST", f"{JOB}:move", {"name": "taken"}, headers=matching(seen))).status == 409
    text = TEXT.replace('"hello"', '"hi"\nnamespace = "billing"')
    moved = await site.ask("POST", f"{JOB}:move", text, headers=TOML | matching(seen))
    assert (moved.json["key"], moved.json["uid"], moved.json["schedule"]) == ("billing/hi", seen["uid"], "*/30 * * * *")
    assert (await site.get(JOB)).status == 404
    assert [len((await site.get(f"/v1/history?job={key}")).json["runs"]) for key in ("hello", "billing/hi")] == [0, 1]
    newest = (await site.get(moved.headers["Location"] + "/revisions")).json["revisions"][0]
    assert newest["summary"] == "Moved from hello and edited"


async def test_the_plan_of_a_draft_has_a_day_of_slots_and_a_diff(site: Site) -> None:
    seen = (await site.ask("POST", "/v1/jobs", TEXT, headers=TOML)).json
    draft = TEXT.replace("*/30 * ", "*/15 6-22 ")
    answer = await site.ask("POST", "/v1/plan?draft=1&replaces=hello", draft, headers=TOML)
    (change,) = answer.json["changes"]
    day = change["day"]
    assert (day["runs"], day["runs_before"], day["capped"], len(change["next"])) == (68, 48, False, 5)
    assert day["slots"][0] == NOW_MS - NOW_MS % 86_400_000 + 6 * 3_600_000
    assert (change["revision"], change["revision_number"], change["taken"]) == (seen["revision"], 1, False)
    assert [line for line in change["diff"] if line[0] == "+"] == ['+ schedule = "*/15 6-22 * * *"']
    (new,) = (await site.ask("POST", "/v1/plan?draft=1", {"jobs": [change["definition"]]})).json["changes"]
    assert (new["taken"], new["toml"], "revision" in new) == (True, change["toml"], False)


@pytest.mark.parametrize(
    ("trigger", "runs", "capped"),
    [({"every": "1s"}, 1440, True), ({"schedule": "0 * 28 3 *", "timezone": "Europe/Berlin"}, 23, False)],
)
async def test_the_day_of_a_draft_is_bounded_and_follows_the_clocks(site: Site, trigger, runs, capped) -> None:
    body = {"jobs": [{"name": "a", "shell": "true"} | trigger]}
    day = (await site.ask("POST", "/v1/plan?draft=1", body)).json["changes"][0]["day"]
    assert (day["runs"], len(day["slots"]), day["capped"]) == (runs, runs, capped)


async def test_an_error_of_a_draft_names_its_key(site: Site) -> None:
    answer = await site.ask("POST", "/v1/plan?draft=1", TEXT.replace("*/30 *", "0 25"), headers=TOML)
    assert [error["path"] for error in answer.json["errors"]] == ["jobs[0].schedule"]


async def test_the_durations_of_a_job_lead_to_its_runs(site: Site) -> None:
    await site.put_job()
    await end_run(site, AttemptState.SUCCEEDED)
    failed = await end_run(site, AttemptState.FAILED)
    found = (await site.get(f"{JOB}/durations?since=7d")).json
    assert (found["succeeded"], found["failed"], found["step_ms"]) == (1, 1, 7_200_000)
    assert [(bar["run"], bar["slots"]) for bar in found["bars"]] == [(failed, 2)]
    assert (await site.get("/v1/jobs/nobody/durations")).status == 404


async def test_a_run_from_before_a_move_is_retried_although_another_job_has_the_old_name(site: Site) -> None:
    job = await site.put_job()
    run_id = await end_run(site, AttemptState.FAILED)
    assert (await site.ask("POST", f"{JOB}:move", {"name": "hi"})).status == 200
    await site.put_job()
    assert (await site.get(f"/v1/runs/{run_id}")).json["job"] == "default/hi"
    again = (await site.ask("POST", f"/v1/runs/{run_id}:retry")).json
    assert (again["job"], again["id"].partition("/")[0]) == ("default/hi", job["uid"])


@pytest.mark.parametrize(
    ("path", "body", "keys"),
    [
        ("/v1/calendars/gone", {"days": ["sat"]}, {"every": "1h", "calendar": {"exclude": ["gone"]}}),
        ("/v1/jobs/gone", {"shell": "true"}, {"after": ["gone"]}),
    ],
    ids=["calendar", "upstream"],
)
async def test_a_revision_that_needs_something_deleted_is_not_restored(site: Site, path, body, keys) -> None:
    await site.ask("PUT", path, body)
    assert (await site.ask("PUT", JOB, {"shell": "true"} | keys)).status == 201
    job = await site.put_job()
    assert (await site.ask("DELETE", path)).status == 200
    for dry_run in (True, False):
        refused = await site.ask("POST", f"{JOB}:rollback", {"dry_run": dry_run})
        assert (refused.status, "gone" in refused.json["detail"]) == (422, True)
    assert (await site.get(JOB)).json["revision"] == job["revision"]


@pytest.mark.parametrize("path", OBJECTS)
async def test_a_deletion_obeys_its_precondition(site: Site, path: str) -> None:
    await site.ask("PUT", path, OBJECTS[path])
    for headers in ({"If-Match": '"987654"'}, {"If-None-Match": "*"}):
        assert (await site.ask("DELETE", path, headers=headers)).status == 412
    assert (await site.ask("DELETE", path, headers={"If-Match": "yesterday"})).status == 400
    assert (await site.ask("DELETE", path, headers={"If-Match": "*"})).status == 200


async def test_a_queue_is_deleted_only_in_the_revision_that_was_seen(site: Site) -> None:
    path = "/v1/queues/default/q"
    seen = (await site.ask("PUT", path, {})).json
    changed = (await site.ask("PUT", path, {"max_attempts": 9})).json
    assert (await site.ask("DELETE", path, headers=matching(seen))).status == 412
    assert (await site.ask("DELETE", path, headers=matching(changed))).status == 200


async def test_a_purge_does_not_ignore_a_precondition(site: Site) -> None:
    await site.ask("POST", "/v1/queues/default/q/items", {"payload": 1})
    assert (await site.ask("DELETE", "/v1/queues/default/q/items", headers={"If-Match": '"1"'})).status == 412
    assert (await site.get("/v1/queues/default/q")).json["items"] == 1
