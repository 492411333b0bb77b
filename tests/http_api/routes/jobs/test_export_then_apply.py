"""An export that is applied later, or to a fresh cluster, changes nothing that the operator did not mean."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Any

import pytest

from peercron.core.commands.application_jobs import DeclareJob
from peercron.core.commands.jobs import ResumeJob
from peercron.core.model.application_jobs import PAUSED_BY, Timing
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.units import format_instant
from tests.http_api.auth.test_auth import create_token, with_token
from tests.http_api.conftest import NOW_MS, Site

HOUR_MS = 3_600_000
TOML = {"Content-Type": "application/toml"}


async def export(site: Site, query: str = "") -> str:
    return (await site.get(f"/v1/export?format=toml{query}")).text


async def apply(site: Site, text: str, route: str = "/v1/apply") -> Any:
    answer = await site.ask("POST", route, text, headers=TOML)
    assert answer.status == 200, answer.text
    return answer.json


async def make_fresh(site: Site) -> None:
    """Delete all jobs, calendars, pools and channels. Jobs go in reverse order, so followers go first."""
    document = (await site.get("/v1/export")).json
    await site.ask("PUT", "/v1/alerts/cluster", {"channels": []})
    for section in ("jobs", "calendars", "pools", "channels"):
        for entry in reversed(document.get(section, ())):
            name = f"{entry['namespace']}%2F{entry['name']}" if "namespace" in entry else entry["name"]
            assert (await site.ask("DELETE", f"/v1/{section}/{name}")).status == 200
    assert await export(site) == "version = 1\n"
    state = site.node.state
    state.returnable_jobs, state.returnable_uids, state.returnable_weight = {}, {}, 0  # a fresh cluster has none


def pass_time(site: Site, duration_ms: int) -> None:
    site.node.state.now_ms += duration_ms
    site.clock.step_wall(duration_ms)


def job(site: Site, name: str = "hello") -> Job:
    return site.node.state.jobs[site.node.state.job_uids[f"default/{name}"]]


async def paused_for_two_hours(site: Site) -> str:
    await site.put_job()
    await site.ask("POST", "/v1/jobs/hello:pause", {"duration": "2h", "why": "new disks"})
    return await export(site)


async def test_a_pause_keeps_its_end_and_its_note(site: Site) -> None:
    text = await paused_for_two_hours(site)
    assert (await site.get("/v1/export")).json["jobs"][0]["paused"] is True
    assert await apply(site, text) == {"changed": 0, "changes": [{"job": "default/hello", "action": "unchanged"}]}
    await make_fresh(site)
    await apply(site, text)
    assert (job(site).paused, job(site).pause_end_ms, job(site).pause_note) == (True, NOW_MS + 2 * HOUR_MS, "new disks")


@pytest.mark.parametrize("way", ["apply", "fresh", "edit", "move"])
async def test_a_pause_that_is_over_does_not_begin_again(site: Site, way: str) -> None:
    text = await paused_for_two_hours(site)
    pass_time(site, 3 * HOUR_MS)
    await site.node.do(ResumeJob("default/hello"))
    if way == "fresh":
        await make_fresh(site)
    assert "fields" not in (await apply(site, text, "/v1/plan"))["changes"][0]
    method, path = {"edit": ("PUT", "jobs/hello"), "move": ("POST", "jobs/hello:move")}.get(way, ("POST", "apply"))
    text = text.replace("hello", "other") if way == "move" else text
    assert (await site.ask(method, f"/v1/{path}", text, headers=TOML)).status == 200
    assert [each.paused for each in site.node.state.jobs.values()] == [False]


async def test_a_pause_that_is_over_leaves_a_later_pause_alone(site: Site) -> None:
    text = await paused_for_two_hours(site)
    pass_time(site, 3 * HOUR_MS)
    await site.ask("POST", "/v1/jobs/hello:pause", {"why": "incident"})
    assert (await apply(site, text))["changed"] == 0


async def test_a_file_changes_its_own_pause(site: Site) -> None:
    pause = {"until": format_instant(NOW_MS + 2 * HOUR_MS), "why": "new disks"}
    await site.ask("POST", "/v1/apply", {"jobs": [{"name": "hello", "shell": "true", "paused": True, "pause": pause}]})
    table = (await site.get("/v1/export")).json["jobs"][0]
    ops = with_token(await create_token(site))

    async def change(**keys: Any) -> Any:
        return (await site.ask("POST", "/v1/apply", {"jobs": [table | keys]}, **ops)).json

    until = format_instant(NOW_MS + 5 * HOUR_MS)
    (longer,) = (await change(pause={"until": until}))["changes"]
    assert longer["fields"] == {"pause": [table["pause"], {"until": until}]}
    assert (job(site).pause_end_ms, job(site).paused_by) == (NOW_MS + 5 * HOUR_MS - 1, "token ops")
    assert "at most" in (await change(pause={"until": "2999-01-01T00:00:00Z"}))["detail"]
    assert (await change(pause={"until": "2027-02-01T00:00:00"}))["errors"][0]["path"] == "jobs[0].pause.until"
    await change(paused=False)
    assert not job(site).paused, "a program that knows only `paused` can resume the job"
    assert (await change(paused=None))["errors"][0]["path"] == "jobs[0].pause"


async def plan_slots(site: Site) -> None:
    """Let a leader decide the slots that are due."""
    for _ in range(2):
        for command in Planner(site.node.state).plan(site.node.state.now_ms):
            await site.node.do(command)


async def test_a_job_that_has_had_its_only_slot_does_not_run_again(site: Site) -> None:
    table = {"name": "hello", "at": format_instant(NOW_MS - 1_000), "shell": "pay", "misfire": {"window": "1d"}}
    await site.ask("POST", "/v1/apply", {"jobs": [table]})
    before = await export(site)
    await plan_slots(site)
    assert job(site).uid in site.node.state.live_runs
    after = await export(site)
    assert (await apply(site, after))["changed"] == 0
    later = after.replace(table["at"], format_instant(NOW_MS + HOUR_MS))
    for text, runs in ((after, False), (before, True), (later, True)):
        await make_fresh(site)
        await apply(site, text)
        pass_time(site, HOUR_MS * (text is later))
        await plan_slots(site)
        assert (job(site).uid in site.node.state.live_runs) == runs


async def test_the_only_slot_of_a_job_is_skipped_if_it_lay_in_the_pause(site: Site) -> None:
    await site.put_job(every=None, at=format_instant(NOW_MS + HOUR_MS), misfire={"window": "1d"})
    await site.ask("POST", "/v1/jobs/hello:pause", {"duration": "2h"})
    text = await export(site)
    await make_fresh(site)
    pass_time(site, 3 * HOUR_MS)
    await apply(site, text)
    await plan_slots(site)
    assert not site.node.state.live_runs


def declaration(schedule: str, next_ms: int | None) -> DeclareJob:
    task = ApplicationTask(function="app:report", schedule=schedule)
    return DeclareJob(Definition("hello", ManualTrigger(), task, owner="app"), 0, next_ms, Timing.START)


async def test_an_application_keeps_its_task_and_its_pause(site: Site) -> None:
    await site.node.do(declaration("hourly", None))
    text = await export(site)
    await make_fresh(site)
    await apply(site, text)
    assert (job(site).paused, job(site).paused_by) == (True, PAUSED_BY)
    await site.node.do(declaration("daily", NOW_MS + HOUR_MS))
    assert not job(site).paused, "the application may end its own pause"
    (change,) = (await apply(site, f'{text}tags = ["finance"]\n'))["changes"]
    assert (change["fields"].keys(), job(site).paused) == ({"tags"}, False)
    assert job(site).definition.task == declaration("daily", None).definition.task


async def test_an_application_keeps_the_blanks_around_its_description(site: Site) -> None:
    command = declaration("hourly", NOW_MS + HOUR_MS)
    await site.node.do(replace(command, definition=replace(command.definition, description=" sends mail\n")))
    text = await export(site)
    assert (await apply(site, text))["changed"] == 0
    assert (await apply(site, text.replace("sends", "reads")))["changed"] == 1


async def test_an_export_of_some_jobs_of_an_owner_cannot_prune_the_others(site: Site) -> None:
    jobs = [{"name": "a", "shell": "true", "tags": ["x"]}, {"name": "b", "shell": "true", "namespace": "crm"}]
    await site.ask("POST", "/v1/apply", {"owner": "ops", "jobs": jobs})
    for query in ("&tag=x", "&namespace=crm", "&owner=ops&tag=x"):
        text = await export(site, query)
        assert (await site.ask("POST", "/v1/apply?prune=1", text, headers=TOML)).status == 422
        assert (await apply(site, text))["changed"] == 0
    assert (await apply(site, await export(site, "&owner=ops"), "/v1/apply?prune=1"))["changed"] == 0


async def test_an_interval_with_a_calendar_keeps_its_anchor(site: Site) -> None:
    await site.ask("PUT", "/v1/calendars/weekend", {"days": ["sat"]})
    keys = {"every": "1h", "anchor": "1970-01-01T00:00:00Z", "timezone": "Europe/Berlin"}
    await site.put_job(**keys, calendar={"exclude": ["weekend"]})
    assert (await apply(site, await export(site)))["changed"] == 0


# The property: a cluster that was built by hand, and a fresh one with its export, have equal exports.

NAMES = ("a", "b.c", "Täglich", "x-1", "_y")
RESOURCE_NAMES = ("a", "b.c", "X-1", "name")
TEXTS = ("true", 'say "ä" \\ \'\'\' """', "two\r\nlines\n", " \t\x7f\u2028😀", "https://ann:pw@db/a")
DAYS = ("sat", "sun", "mon", "12-25", "02-29", "2027-01-15", "2027-01-10..2027-02-01")
ZONES = ("UTC", "Europe/Berlin", "Asia/Kolkata", "Australia/Lord_Howe", "Europe/London")
REFERENCES = ({"file": "/run/secrets/x"}, {"env": "X"}, {"credential": "x"})
CHANNELS = (
    {"kind": "mail", "target": "ops@example.org, root@localhost"},
    {"kind": "slack", "file": "/run/secrets/slack"},
    {"kind": "pagerduty", "file": "/run/secrets/key"},
    {"kind": "webhook", "target": "https://example.org/hook?a=1", "file": "/run/secrets/key"},
    *({"kind": "ntfy", "target": "https://example.org/cron", "token": token} for token in REFERENCES),
    *({"kind": "command", "target": text} for text in TEXTS),
)


def some(dice: Random, **choices: Any) -> dict[str, Any]:
    """Return some of the keys, each with one of its values."""
    return {key: dice.choice(values) for key, values in choices.items() if dice.random() < 0.4}


def random_trigger(dice: Random, calendars: list[str], earlier: list[str]) -> dict[str, Any]:
    instants = [format_instant(at_ms) for at_ms in (0, NOW_MS - 1_500, NOW_MS - 90 * HOUR_MS, NOW_MS + HOUR_MS)]
    days = {dice.choice(("include", "exclude")): dice.sample(calendars, 1)} if calendars else {}
    timed = some(dice, timezone=ZONES, calendar=[days | some(dice, move=["next", "previous"]) if days else {}])
    dates = some(dice, not_before=["2027-01-01", instants[1]], not_after=["2030-06-30"])
    every = {"every": dice.choice(("90s", "15m", "1h", "7h", "1d", "1w"))} | some(dice, anchor=instants)
    return dice.choice(
        (
            *[every | timed | dates] * 3,
            *[{"at": dice.choice(instants[1:])} | timed] * 2,
            {"schedule": dice.choice(("0 2 * * *", "H 3 * * 1-5; 0 12 L * *", "@every 2h"))} | timed | dates,
            {"webhook": True} | some(dice, webhook_secret=REFERENCES),
            {"after": dice.sample(earlier, min(2, len(earlier)))},
            {"queue": "mail"},
            {"on": {"event": "crm/signup"}},
        )
    )


def random_task(dice: Random) -> dict[str, Any]:
    values = (*TEXTS, *REFERENCES)
    env = some(dice, env=[{"A": dice.choice(values), "B": dice.choice(values)}], env_file=["/etc/app.env"])
    headers = {"Authorization": dice.choice(REFERENCES) | {"prefix": "Bearer "}, "X-A": "b"}
    http = {"url": dice.choice((TEXTS[-1], *REFERENCES))} | some(dice, headers=[headers], body=TEXTS)
    return dice.choice(
        (
            {"shell": dice.choice(TEXTS)} | env,
            {"script": f"#!/bin/sh\n{dice.choice(TEXTS)}"} | env,
            {"command": ["echo", dice.choice(TEXTS)]} | env,
            {"class": "app.jobs:Report"} | env,
            {"http": http},
        )
    )


async def build_by_hand(site: Site, dice: Random) -> None:
    """Make a random cluster through the routes of each kind."""

    async def ask(method: str, path: str, body: Any) -> None:
        answer = await site.ask(method, f"/v1/{path}", body)
        assert answer.status in (200, 201), (body, answer.text)

    calendars, pools, channels = (dice.sample(RESOURCE_NAMES, dice.randrange(4)) for _ in range(3))
    for name in calendars:
        await ask("PUT", f"calendars/{name}", {"days": dice.choices(DAYS, k=dice.randint(1, 4))})
    for name in pools:
        await ask("PUT", f"pools/{name}", {"size": dice.choice((0, 1, 100_000))})
    for name in channels:
        times = some(dice, digest=["07:00"], quiet=["22:00-07:00"], timezone=ZONES)
        await ask("PUT", f"channels/{name}", dice.choice(CHANNELS) | times)
    await ask("PUT", "alerts/cluster", {"channels": [name for name in channels if dice.random() < 0.5]})
    keys, owners = list[str](), dice.sample(("", "ops", "import:app.jobs", "crontab:a"), dice.randint(1, 2))
    for name in dice.sample(NAMES, dice.randrange(len(NAMES) + 1)):
        namespace = dice.choice(("default", "crm"))
        table = random_trigger(dice, calendars, keys) | random_task(dice) | {"owner": dice.choice(owners)}
        table |= some(dice, pool=pools or [None], notify=[{"to": channels}], description=TEXTS, ping=REFERENCES)
        table |= {"done": True} if table.get("at", "9") < format_instant(NOW_MS - HOUR_MS) else {}
        await ask("PUT", f"jobs/{namespace}%2F{name}", table)
        keys.append(f"{namespace}/{name}")
        if dice.random() < 0.4:
            end = dice.choice(({}, {"duration": "2h"}, {"until": format_instant(NOW_MS + HOUR_MS)}))
            await ask("POST", f"jobs/{namespace}%2F{name}:pause", end | some(dice, why=TEXTS))
    await plan_slots(site)


def rows(site: Site) -> Any:
    """Return what the cluster must keep, without the code of the export."""
    state = site.node.state
    jobs = [(job.definition, job.paused, job.pause_end_ms, job.pause_note) for job in state.jobs.values()]
    channels = {
        name: (row.kind, row.target, row.file, row.token, row.digest, row.quiet, row.timezone)
        for name, row in state.channels.items()
    }
    return jobs, dict(state.calendars), dict(state.pools), channels, set(state.cluster_alerts)


SEEDS, SEEDS_PER_TEST = 1_000, 25


@pytest.mark.parametrize(
    "first",
    [0, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(SEEDS_PER_TEST, SEEDS, SEEDS_PER_TEST))],
)
async def test_a_fresh_cluster_with_the_export_of_a_random_one_has_an_equal_export(site: Site, first: int) -> None:
    for seed in range(first, first + SEEDS_PER_TEST):
        await build_by_hand(site, Random(seed))
        text, document, before = await export(site), (await site.get("/v1/export")).json, rows(site)
        again = await apply(site, text)
        changes = [*again["changes"], *again.get("resource_changes", ())]
        assert (again["changed"], {each["action"] for each in changes} - {"unchanged"}) == (0, set()), seed
        for body, headers in ((text, TOML), (document, {})):
            await make_fresh(site)
            assert (await site.ask("POST", "/v1/apply", body, headers=headers)).status == 200, seed
            assert (await export(site), rows(site)) == (text, before), seed
        await make_fresh(site)


async def test_an_export_says_that_h_gets_another_value_in_a_fresh_cluster(site: Site) -> None:
    await site.put_job()
    assert "#" not in await export(site)
    await apply(site, 'version = 1\n[[jobs]]\nname = "spread"\nschedule = "H * * * *"\nshell = "date"\n')
    assert (text := await export(site)).startswith("# H in a schedule")
    assert (await apply(site, text))["changed"] == 0
    assert "#" not in await export(site, "&name=spread")
