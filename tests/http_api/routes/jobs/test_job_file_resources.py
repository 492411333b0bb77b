"""Calendars, pools and channels in job files."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from peercron.core.commands.alerts import RouteAlerts
from peercron.core.limits import CALENDARS_MAX, CHANNELS_MAX
from peercron.core.model.tokens import Scope
from peercron.formats.jobspec.commands import seed_command
from tests.http_api.auth.test_auth import create_token, with_token
from tests.http_api.conftest import Site

CALENDAR = {"name": "weekend", "days": ["sat", "sun"]}
POOL = {"name": "db", "size": 2}
CHANNEL = {"name": "ops", "kind": "slack", "file": "/run/secrets/slack-url", "cluster": True}
JOB = {
    "name": "a",
    "schedule": "0 2 * * *",
    "shell": "true",
    "notify": {"to": ["ops"]},
    "calendar": {"exclude": ["weekend"]},
    "pool": "db",
}
FILE = {"version": 1, "owner": "ops", "calendars": [CALENDAR], "pools": [POOL], "channels": [CHANNEL], "jobs": [JOB]}
EMPTY = {"version": 1, "jobs": []}


def actions(answer: Any) -> dict[str, str]:
    return {f"{change['kind']} {change['name']}": change["action"] for change in answer.json["resource_changes"]}


async def exported(site: Site, query: str = "") -> Any:
    return (await site.get(f"/v1/export{query}")).json


async def test_one_apply_makes_a_fresh_cluster_whole_and_a_second_changes_nothing(site: Site) -> None:
    index = site.node.state.index
    planned = await site.ask("POST", "/v1/plan", FILE)
    (change,) = planned.json["changes"]
    assert "notes" not in change, "the pool and the channel come with the file"
    assert change["next"][0].startswith("2027-01-18"), "the calendar of the file leaves out the weekend"
    assert await exported(site) == EMPTY
    applied = await site.ask("POST", "/v1/apply", FILE)
    assert (
        actions(planned) == actions(applied) == dict.fromkeys(("calendar weekend", "pool db", "channel ops"), "create")
    )
    assert (applied.json["changed"], site.node.state.index, site.node.state.cluster_alerts) == (1, index + 1, ("ops",))
    assert await exported(site) == FILE
    channel = site.node.state.channels["ops"]
    assert set(actions(await site.ask("POST", "/v1/apply", FILE)).values()) == {"unchanged"}
    assert site.node.state.channels["ops"] is channel


async def test_a_file_of_jobs_alone_gets_the_answer_that_it_always_got(site: Site) -> None:
    body = {"jobs": [{"name": "a", "shell": "true"}]}
    assert (await site.ask("POST", "/v1/plan", body)).json.keys() == {"changes"}
    assert (await site.ask("POST", "/v1/apply", body)).json.keys() == {"changed", "changes"}


@pytest.mark.parametrize(
    ("wrong", "path"),
    [
        ({"calendars": [CALENDAR | {"days": ["someday"]}]}, "calendars[0].days"),
        ({"calendars": [CALENDAR | {"days": []}]}, "calendars[0].days"),
        ({"calendars": [CALENDAR, CALENDAR]}, "calendars[1].name"),
        ({"calendars": CALENDAR}, "calendars"),
        ({"calendars": [CALENDAR | {"name": f"c{n}"} for n in range(CALENDARS_MAX + 1)]}, "calendars"),
        ({"pools": {"db": 2}}, "pools.db"),
        ({"pools": {"db": {"size": -1}}}, "pools.db.size"),
        ({"pools": [{"name": "a b", "size": 1}]}, "pools[0].name"),
        ({"pools": [{"name": "db"}]}, "pools[0].size"),
        ({"channels": [CHANNEL | {"kind": "slak"}]}, "channels[0].kind"),
        ({"channels": [CHANNEL | {"quiet": "night"}]}, "channels[0].quiet"),
        ({"channels": [CHANNEL | {"timezone": "Berlin"}]}, "channels[0].timezone"),
        ({"channels": [CHANNEL | {"url": "SECRET"}]}, "channels[0].url"),
        ({"channels": [CHANNEL | {"target": "https://hooks.example.org/SECRET"}]}, "channels[0].target"),
        ({"channels": [CHANNEL | {"file": "https://hooks.example.org/SECRET"}]}, "channels[0].file"),
        ({"channels": [CHANNEL | {"kind": "ntfy", "token": "SECRET"}]}, "channels[0].token"),
        ({"channels": [CHANNEL | {"kind": "webhook", "target": "https://a:SECRET@b/"}]}, "channels[0].target"),
        ({"jobs": [JOB | {"schedule": "61 * * * *"}]}, "jobs[0].schedule"),
    ],
)
async def test_bad_input_changes_nothing_and_quotes_no_secret(site: Site, wrong: dict[str, Any], path: str) -> None:
    for route in ("/v1/plan", "/v1/apply"):
        answer = await site.ask("POST", route, FILE | wrong)
        assert (answer.status, [error["path"] for error in answer.json["errors"]]) == (422, [path])
        assert "SECRET" not in answer.text
    assert await exported(site) == EMPTY


async def test_a_file_that_the_cluster_refuses_leaves_no_resource_behind(site: Site) -> None:
    assert (
        await site.ask("POST", "/v1/apply", FILE | {"jobs": [JOB, {"name": "b", "shell": "x", "after": "c"}]})
    ).status == 422
    assert await exported(site) == EMPTY
    full = {"channels": [CHANNEL | {"name": f"c{n}"} for n in range(CHANNELS_MAX)]}
    await site.ask("POST", "/v1/apply", full)
    for route in ("/v1/plan", "/v1/apply"):
        answer = await site.ask("POST", route, FILE)
        assert answer.json["detail"] == f"channels: the cluster would have 101, and the limit is {CHANNELS_MAX}"
    assert (await exported(site)).keys() == {"version", "channels", "jobs"}


async def test_a_file_in_parts_brings_its_resources_together_or_not_at_all(site: Site) -> None:
    days = [f"{year}-01-01..{year}-01-02" for year in range(2030, 3030)]
    body = FILE | {"calendars": [*({"name": f"c{n:02}", "days": days} for n in range(8)), CALENDAR]}
    refused = await site.ask("POST", "/v1/apply", body | {"jobs": [JOB | {"calendar": {"include": ["other"]}}]})
    assert (refused.status, await exported(site)) == (422, EMPTY)
    assert site.node.state.staged_files, "the file is too large for one command"
    for _ in range(2):
        applied = await site.ask("POST", "/v1/apply", body, headers={"Idempotency-Key": "k"})
        assert applied.json["changed"] == 1
    assert await exported(site) == body


async def test_plan_shows_the_differences_and_the_slots_but_no_password(site: Site) -> None:
    channel = {"name": "ops", "kind": "command", "target": "curl https://ann:SECRET@example.org/a"}
    await site.ask("POST", "/v1/apply", FILE | {"channels": [channel]})
    other = channel | {"target": "curl https://ann:SECRET@example.org/b", "cluster": True}
    body = {
        "owner": "ops",
        "calendars": [CALENDAR | {"days": ["mon"]}],
        "pools": [POOL | {"size": 3}],
        "channels": [other],
    }
    planned = await site.ask("POST", "/v1/plan?keep=1", body)
    calendar, pool, changed = planned.json["resource_changes"]
    alone = await site.ask("PUT", "/v1/calendars/weekend", {"days": ["mon"], "dry_run": True})
    assert (calendar["fields"], calendar["notes"]) == ({"days": [["sat", "sun"], ["mon"]]}, alone.json["notes"])
    assert (pool["fields"], changed["fields"]["cluster"]) == ({"size": [2, 3]}, [False, True])
    assert "SECRET" not in planned.text + (await site.ask("POST", "/v1/apply?keep=1", body)).text
    assert (site.node.state.calendars, site.node.state.pools) == ({"weekend": ("mon",)}, {"db": 3})


async def test_a_channel_keeps_the_alerts_of_the_cluster_unless_the_file_says_otherwise(site: Site) -> None:
    plain = {"name": "ops", "kind": "mail", "target": "root@localhost"}
    await site.ask("POST", "/v1/apply", {"channels": [plain, plain | {"name": "other"}]})
    await site.node.do(RouteAlerts(("ops", "other")))
    await site.ask("POST", "/v1/apply", {"channels": [plain | {"target": "ops@example.org"}]})
    assert site.node.state.cluster_alerts == ("ops", "other")
    await site.ask("POST", "/v1/apply", {"channels": [plain | {"cluster": False}]})
    assert site.node.state.cluster_alerts == ("other",)


async def test_prune_deletes_no_resource(site: Site) -> None:
    await site.ask("POST", "/v1/apply", FILE)
    await site.ask("POST", "/v1/apply?prune=1", {"owner": "ops", "calendars": [], "jobs": []})
    kept = {key: [each | {"owner": "ops"} for each in FILE[key]] for key in ("calendars", "pools", "channels")}
    assert await exported(site) == kept | EMPTY


async def test_only_a_token_that_may_set_channels_changes_them_through_a_file(site: Site) -> None:
    admin, jobs = with_token(await create_token(site)), with_token(await create_token(site, Scope.JOBS, name="ci"))
    reader = with_token(await create_token(site, Scope.READ, name="reader"))
    refused = await site.ask("POST", "/v1/apply", FILE, **jobs)
    assert (refused.status, site.node.state.calendars, len(site.node.state.jobs)) == (403, {}, 0)
    assert refused.json["detail"].startswith(
        "channel ops would change: permission denied: this request needs scope admin"
    )
    planned = await site.ask("POST", "/v1/plan", FILE, **jobs)
    assert planned.json["resource_changes"][2]["notes"] == ["only a token with scope admin can apply this"]
    await site.ask("POST", "/v1/apply", {"channels": [CHANNEL]}, **admin)
    assert (await site.ask("POST", "/v1/apply", FILE, **jobs)).status == 200
    for change in ({"cluster": False}, {"file": "/other"}, {"name": "new"}):
        assert (await site.ask("POST", "/v1/apply", {"channels": [CHANNEL | change]}, **jobs)).status == 403
    assert (await site.ask("POST", "/v1/apply", {"pools": [POOL]}, **reader)).status == 403
    (shown,) = (await site.get("/v1/export", **reader)).json["channels"]
    (listed,) = (await site.get("/v1/channels", **reader)).json["channels"]
    assert shown == {key: listed[key] for key in ("name", "kind", "file")} | {"cluster": True}


async def test_a_filtered_export_has_the_resources_of_its_jobs(site: Site) -> None:
    await site.ask("POST", "/v1/apply", FILE)
    await site.ask("POST", "/v1/apply", {"pools": [POOL | {"name": "other"}], "jobs": [{"name": "b", "shell": "x"}]})
    channel = {key: value for key, value in CHANNEL.items() if key != "cluster"}
    used = {"calendars": CALENDAR, "pools": POOL, "channels": channel}
    assert await exported(site, "?owner=ops") == FILE
    assert await exported(site, "?owner=ops&namespace=default") == FILE | {key: [used[key]] for key in used}
    assert (await exported(site, "?namespace=default"))["pools"] == [POOL | {"owner": "ops", "if_missing": True}]
    assert await exported(site, "?tag=none") == EMPTY
    assert (await exported(site, "?name=a")).keys() == {"version", "owner", "jobs"}


@pytest.mark.parametrize("query", ["?owner=ops", "?owner=ops&namespace=default", "?owner=ops&tag=x"])
async def test_only_the_resources_of_the_exported_owner_lack_if_missing(site: Site, query: str) -> None:
    await site.ask("POST", "/v1/apply", {"pools": [POOL], "calendars": [CALENDAR | {"owner": "hr"}]})
    jobs = [JOB | {"tags": ["x"]}, {"name": "b", "namespace": "shop", "every": "1h", "shell": "true"}]
    await site.ask("POST", "/v1/apply", {"owner": "ops", "channels": [CHANNEL], "jobs": jobs})
    document, owners = await exported(site, query), dict(site.node.state.resource_owners)
    assert [document[key][0].get("if_missing") for key in ("calendars", "pools", "channels")] == [True, True, None]
    await create_token(site)
    ci = with_token(await create_token(site, Scope.JOBS, name="ci"))
    answer = await site.ask("POST", "/v1/apply", document, **ci)
    assert (answer.json["changed"], set(actions(answer).values())) == (0, {"unchanged"})
    assert not any("notes" in change for change in answer.json["resource_changes"])
    assert (site.node.state.resource_owners, site.node.state.cluster_alerts) == (owners, ("ops",))


@pytest.mark.parametrize("scope", [Scope.ADMIN, Scope.JOBS])
async def test_a_filtered_export_leaves_the_resources_of_its_target_alone(site: Site, scope: Scope) -> None:
    await site.ask("POST", "/v1/apply", FILE)
    document = await exported(site, "?namespace=default")
    others = {"calendars": [CALENDAR | {"days": ["mon"]}], "pools": [POOL | {"size": 9}]}
    others |= {"channels": [CHANNEL | {"file": "/production"}]}
    await site.ask("POST", "/v1/apply?prune=1", FILE | others | {"jobs": []})
    await create_token(site)
    token = with_token(await create_token(site, scope, name="ci"))
    for route in ("/v1/plan", "/v1/apply"):
        answer = await site.ask("POST", route, document, **token)
        assert answer.status == 200
        assert [*actions(answer).values()] == ["unchanged"] * 3
    assert (await site.get("/v1/export", **token)).json == FILE | others


@pytest.mark.parametrize("scope", [Scope.ADMIN, Scope.JOBS])
async def test_a_filtered_export_creates_the_missing_resources_or_is_refused(site: Site, scope: Scope) -> None:
    document = FILE | {key: [FILE[key][0] | {"if_missing": True}] for key in ("calendars", "pools", "channels")}
    await create_token(site)
    answer = await site.ask("POST", "/v1/apply", document, **with_token(await create_token(site, scope, name="ci")))
    state, is_refused = site.node.state, scope is Scope.JOBS
    assert {len(table) for table in (state.jobs, state.calendars, state.pools, state.channels)} == {1 - is_refused}
    assert (answer.status == 403, "channel ops would change" in answer.text) == (is_refused, is_refused)


async def test_the_text_of_one_job_must_not_have_resources(site: Site) -> None:
    text = '[pools.db]\nsize = 1\n[[jobs]]\nname = "a"\nshell = "true"\n'
    answer = await site.ask("PUT", "/v1/jobs/a", text, headers={"Content-Type": "application/toml"})
    assert (answer.status, answer.json["errors"][0]["path"]) == (422, "pools")


async def test_a_seed_creates_resources_and_replaces_none(site: Site, tmp_path: Path) -> None:
    path = tmp_path / "jobs.toml"
    path.write_text('[calendars.holidays]\ndays = [2027-12-25, "01-01"]\n[pools.db]\nsize = 1\n')
    await site.node.do(seed_command(path))
    await site.ask("PUT", "/v1/pools/db", {"size": 5})
    await site.node.do(seed_command(path))  # the node starts again, and still has no job
    assert (site.node.state.calendars, site.node.state.pools) == ({"holidays": ("2027-12-25", "01-01")}, {"db": 5})
