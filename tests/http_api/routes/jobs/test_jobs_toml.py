"""Job files: plan, apply and export."""

from __future__ import annotations

from pathlib import Path

import pytest

from peercron.errors import ConfigError
from peercron.formats.jobspec.commands import seed_command
from tests.http_api.conftest import Site

A = {"name": "a", "every": "1s", "shell": "true"}
B = {"name": "b", "schedule": "0 2 * * *", "shell": "true"}
QUIET = {"notify": {"to": []}}
FILE = {"version": 1, "owner": "ops", "jobs": [A, B]}


def actions(answer: dict[str, list[dict[str, str]]]) -> dict[str, str]:
    return {change["job"]: change["action"] for change in answer["changes"]}


async def test_applying_a_file_twice_changes_nothing(site: Site) -> None:
    first = (await site.ask("POST", "/v1/apply", FILE)).json
    assert (first["changed"], actions(first)) == (2, {"default/a": "create", "default/b": "create"})
    revisions = {job["name"]: job["revision"] for job in (await site.get("/v1/jobs")).json["jobs"]}
    again = (await site.ask("POST", "/v1/apply", FILE)).json
    assert (again["changed"], actions(again)) == (0, {"default/a": "unchanged", "default/b": "unchanged"})
    assert {job["name"]: job["revision"] for job in (await site.get("/v1/jobs")).json["jobs"]} == revisions


async def test_plan_lists_the_changes_without_making_them(site: Site) -> None:
    await site.ask("POST", "/v1/apply", FILE)
    index = site.node.state.index
    body = {"owner": "ops", "jobs": [A | {"every": "2s", "timeout": "5s"}]}
    plan = (await site.ask("POST", "/v1/plan?prune=1", body)).json
    assert plan["changes"] == [
        {
            "job": "default/a",
            "action": "update",
            "fields": {"every": ["1s", "2s"], "timeout": [None, "5s"]},
            "in_words": "every 2 seconds",
            "next": [f"2027-01-15T08:00:0{second}+00:00" for second in (2, 4, 6)],
        },
        {"job": "default/b", "action": "delete"},
    ]
    assert site.node.state.index == index


@pytest.mark.parametrize("path", ["/v1/plan", "/v1/plan?draft=1&replaces=hello", "/v1/apply"])
async def test_plan_and_apply_count_the_waiting_runs_that_keep_their_old_task(site: Site, path: str) -> None:
    job = {"name": "hello", "shell": "wipe", "retry": {"max": 3}}
    await site.ask("POST", "/v1/apply", {"jobs": [job]})
    await site.node.finish_attempt((await site.run_job())["id"], exit_code=1)
    (change,) = (await site.ask("POST", "/v1/plan", {"jobs": [job | {"nodes": ["prod"]}]})).json["changes"]
    assert "waiting_runs" not in change, "the run follows new hosts"
    edited = job | {"shell": "check", "nodes": ["prod"]}
    (change,) = (await site.ask("POST", path, {"jobs": [edited]})).json["changes"]
    assert change["waiting_runs"] == 1
    assert change["notes"][-1].startswith("1 waiting run keeps the task and the hosts with which it began")


async def test_next_runs_are_in_the_time_zone_of_the_job_and_leave_out_excluded_days(site: Site) -> None:
    await site.ask("PUT", "/v1/calendars/weekend", {"days": ["sat", "sun"]})
    job = B | {"timezone": "Europe/Berlin", "calendar": {"exclude": ["weekend"]}}
    (change,) = (await site.ask("POST", "/v1/plan", {"jobs": [job]})).json["changes"]
    assert change["in_words"] == "at 02:00 (Europe/Berlin)"
    assert change["next"] == [f"2027-01-{day}T02:00:00+01:00" for day in (18, 19, 20)]


async def test_plan_returns_the_same_errors_as_apply(site: Site) -> None:
    body = {"jobs": [B | {"calendar": {"exclude": ["holidays"]}}]}
    planned, applied = await site.ask("POST", "/v1/plan", body), await site.ask("POST", "/v1/apply", body)
    assert planned.status == applied.status == 422
    assert "there is no calendar holidays" in planned.json["detail"]
    assert {key: planned.json[key] for key in ("code", "detail")} == {
        key: applied.json[key] for key in ("code", "detail")
    }
    await site.ask("PUT", "/v1/calendars/holidays", {"days": ["sat"]})
    assert actions((await site.ask("POST", "/v1/plan", body)).json) == {"default/b": "create"}


async def test_plan_refuses_what_an_older_member_does_not_support(site: Site) -> None:
    site.node.state.level = 7
    body = {"jobs": [A | {"user": "nobody", "shared_data": True}]}
    planned, applied = await site.ask("POST", "/v1/plan", body), await site.ask("POST", "/v1/apply", body)
    assert planned.status == applied.status == 409
    assert all(answer.json["detail"].startswith("job default/a: shared_data needs") for answer in (planned, applied))


async def test_prune_deletes_only_jobs_of_the_owner(site: Site) -> None:
    await site.put_job("mine")
    await site.ask("POST", "/v1/apply", FILE)
    pruned = (await site.ask("POST", "/v1/apply?prune=1", {"owner": "ops", "jobs": [A]})).json
    assert actions(pruned) == {"default/a": "unchanged", "default/b": "delete"}
    assert {job["name"] for job in (await site.get("/v1/jobs")).json["jobs"]} == {"mine", "a"}
    refused = await site.ask("POST", "/v1/apply?prune=1", {"jobs": []})
    assert (refused.status, refused.json["errors"][0]["path"]) == (422, "owner")


async def test_apply_changes_all_jobs_or_none(site: Site) -> None:
    answer = await site.ask("POST", "/v1/apply", {"jobs": [A, B | {"schedule": "61 * * * *"}]})
    assert (answer.status, answer.json["errors"][0]["path"]) == (422, "jobs[1].schedule")
    assert (await site.get("/v1/jobs")).json["total"] == 0


async def test_a_file_in_several_parts_is_applied_as_a_whole(site: Site) -> None:
    jobs = [{"name": f"job-{n}", "every": "1h", "shell": f"echo {n}"} for n in range(1_200)]
    body = {"owner": "ops", "jobs": [*jobs, A | {"paused": True}]}
    planned = await site.ask("POST", "/v1/plan", body)
    assert (planned.status, len(planned.json["changes"]), len(site.node.state.jobs)) == (200, 1_201, 0)
    again = {"Idempotency-Key": "k"}
    applied = (await site.ask("POST", "/v1/apply", body, headers=again)).json
    assert (applied["changed"], len(site.node.state.jobs), site.node.state.staged_files) == (1_201, 1_201, {})
    assert (await site.get("/v1/jobs/a")).json["paused"] is True
    assert (await site.ask("POST", "/v1/apply", body, headers=again)).json["changed"] == 1_201
    refused = await site.ask("POST", "/v1/apply?keep=1", {"jobs": [*jobs[:600], B | {"calendar": {"exclude": ["x"]}}]})
    assert (refused.status, "there is no calendar x" in refused.json["detail"]) == (422, True)
    pruned = (await site.ask("POST", "/v1/apply?prune=1", {"owner": "ops", "jobs": [A | {"paused": True}]})).json
    assert (pruned["changed"], len(site.node.state.jobs)) == (1_200, 1)


async def test_a_paused_job_stays_paused_until_its_file_or_its_operator_resumes_it(site: Site) -> None:
    await site.ask("POST", "/v1/apply", FILE)
    await site.ask("POST", "/v1/jobs/a:pause")
    await site.ask("POST", "/v1/apply", FILE)
    assert (await site.get("/v1/jobs/a")).json["paused"] is True
    await site.ask("POST", "/v1/jobs/a:resume")
    await site.ask("POST", "/v1/apply", {"owner": "ops", "jobs": [A | {"paused": True}, B]})
    resumed = (await site.ask("POST", "/v1/apply", {"owner": "ops", "jobs": [A | {"paused": False}, B]})).json
    assert resumed["changed"] == 1
    assert (await site.get("/v1/jobs/a")).json["paused"] is False
    await site.ask("POST", "/v1/apply?keep=1", {"jobs": [A | {"name": "c", "paused": True}]})
    assert (await site.get("/v1/jobs/c")).json["paused"] is True


async def test_toml_can_be_applied_and_exported(site: Site) -> None:
    text = 'owner = "ops"\n[[jobs]]\nname = "a"\nat = 2030-01-01T00:00:00Z\nshell = "true"\n'
    kind = {"Content-Type": "application/toml"}
    assert (await site.ask("POST", "/v1/apply", text, headers=kind)).json["changed"] == 1
    exported = await site.get("/v1/export?format=toml")
    assert exported.text == (
        'version = 1\nowner = "ops"\n\n[[jobs]]\nname = "a"\nat = "2030-01-01T00:00:00Z"\nshell = "true"\n'
    )
    assert (await site.get("/v1/export", headers={"Accept": "application/toml"})).text == exported.text
    assert (await site.ask("POST", "/v1/apply", exported.text, headers=kind)).json["changed"] == 0
    broken = await site.ask("POST", "/v1/apply", "a = = 1", headers=kind)
    assert (broken.status, "line 1" in broken.json["detail"]) == (400, True)


async def test_the_jobs_of_one_owner_can_be_exported(site: Site) -> None:
    await site.ask("POST", "/v1/apply", FILE)
    await site.put_job("mine")
    exported = (await site.get("/v1/export?owner=ops")).json
    assert exported == FILE
    assert (await site.get("/v1/export?format=xml")).status == 400


def test_a_seed_only_applies_to_a_cluster_without_jobs(tmp_path: Path) -> None:
    path = tmp_path / "jobs.toml"
    path.write_text('[[jobs]]\nname = "a"\nevery = "1s"\nshell = "true"\npaused = true\n')
    command = seed_command(path)
    assert ([d.name for d in command.definitions], command.only_if_empty, command.paused) == (
        ["a"],
        True,
        (("default/a", True),),
    )
    path.write_text("[[jobs]]\n")
    with pytest.raises(ConfigError, match="name: required"):
        seed_command(path)


@pytest.mark.parametrize("keys", [QUIET, {"overlap": "forbid"}, QUIET | {"overlap": "forbid"}])
@pytest.mark.parametrize("path", ["/v1/jobs", "/v1/apply"])
async def test_an_answer_names_each_key_that_an_upgrade_cannot_store_yet(site: Site, path: str, keys: dict) -> None:
    site.node.state.level = 7
    job = {"name": "a", "shell": "x"} | keys
    answer = (await site.ask("POST", path, job if path == "/v1/jobs" else {"jobs": [job]})).json
    (note,) = answer.get("changes", [answer])[0]["notes"]
    assert [key for key in ("notify", "overlap") if key in note] == list(keys)


async def test_an_explicit_forbid_is_planned_stored_patched_and_exported(site: Site) -> None:
    plain = {"jobs": [{"name": name, "shell": "true", "webhook": True} for name in "ab"]}
    await site.ask("POST", "/v1/apply", plain)
    strict = plain | {"defaults": {"overlap": "forbid"}}
    for document, action in ((plain, "unchanged"), (strict, "update")):
        changes = (await site.ask("POST", "/v1/plan", document)).json["changes"]
        assert [each["action"] for each in changes] == [action] * 2
    await site.ask("POST", "/v1/apply", strict)
    await site.ask("PATCH", "/v1/jobs/a", {"timeout": "1h"})
    await site.ask("PATCH", "/v1/jobs/b", {"overlap": None})
    assert [each.get("overlap") for each in (await site.ask("GET", "/v1/export")).json["jobs"]] == ["forbid", None]
    calls = [await site.ask("POST", f"/v1/hooks/{name}", {}) for name in "aabb"]
    assert [each.status for each in calls] == [202, 409, 202, 202]


async def test_at_level_7_an_explicit_forbid_is_no_change_and_has_a_note(site: Site) -> None:
    site.node.state.level, table = 7, {"name": "a", "shell": "true", "webhook": True}
    await site.ask("POST", "/v1/apply", {"jobs": [table]})
    strict = {"jobs": [table | {"overlap": "forbid"}]}
    (change,) = (await site.ask("POST", "/v1/plan", strict)).json["changes"]
    assert (change["action"], "apply the job again" in change["notes"][0]) == ("unchanged", True)
    assert (await site.ask("POST", "/v1/apply", strict)).status == 200
