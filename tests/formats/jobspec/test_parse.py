"""Jobs in jobs.toml: how they are read, and the messages for invalid ones."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.model.jobs import Job
from peercron.core.model.policies import Guarantee, Misfire, MisfirePolicy, Mode, OnAbsent, OnDisconnect, Overlap
from peercron.core.model.task_kinds import Background, ClassTask, CommandTask, EnvEntry, HttpTask, SecretSource
from peercron.core.model.triggers import (
    AtTrigger,
    CronTrigger,
    DstGap,
    DstOverlap,
    EveryTrigger,
    ManualTrigger,
    Trigger,
)
from peercron.core.schedule.calendars import left_out
from peercron.core.validation.jobs import flaw
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.formats.jobspec.schema import JOB_KEYS, PLANNED_KEYS
from peercron.units import parse_instant_ms

PLAIN = {"name": "a", "every": "1s", "shell": "true"}


def problems(table: object) -> dict[str, str]:
    with pytest.raises(ConfigError) as caught:
        read_job(table)
    return {problem.path: problem.message for problem in caught.value.problems}


def document_problems(document: object) -> dict[str, str]:
    with pytest.raises(ConfigError) as caught:
        read_document(document)
    return {problem.path: problem.message for problem in caught.value.problems}


def test_a_job_with_many_keys_is_read() -> None:
    spec = read_job({
        "name": "nightly-report", "namespace": "reports", "schedule": " 0  2 * * *", "timezone": "Europe/Berlin",
        "dst": {"gap": "skip", "overlap": "both"}, "command": ["python", "report.py"],
        "env": {"LEVEL": "2", "DSN": {"file": "/run/secrets/dsn"}, "HOST": {"env": "HOSTNAME"}},
        "user": "www-data", "cwd": "/srv", "timeout": "15m", "kill_grace": "5s", "nodes": ["a", "b"],
        "overlap": "queue_one", "guarantee": "at_most_once", "misfire": {"policy": "all", "window": "2h", "max": 7},
        "mode": "single", "on_disconnect": "keep", "paused": True,
    })  # fmt: skip
    definition = spec.definition
    assert (spec.key, spec.paused) == ("reports/nightly-report", True)
    assert definition.trigger == CronTrigger("0 2 * * *", "Europe/Berlin", DstGap.SKIP, DstOverlap.BOTH)
    env = (
        EnvEntry("DSN", SecretSource.FILE, "/run/secrets/dsn"),
        EnvEntry("HOST", SecretSource.ENV, "HOSTNAME"),
        EnvEntry("LEVEL", SecretSource.LITERAL, "2"),
    )
    assert definition.task == CommandTask(("python", "report.py"), "", env, "/srv", "www-data")
    assert (definition.timeout_ms, definition.kill_grace_ms, definition.nodes) == (900_000, 5_000, ("a", "b"))
    assert (definition.overlap, definition.guarantee) == (Overlap.QUEUE_ONE, Guarantee.AT_MOST_ONCE)
    assert definition.misfire == Misfire(MisfirePolicy.ALL, 7_200_000, 7)
    assert definition.on_disconnect is OnDisconnect.KEEP


@pytest.mark.parametrize(
    ("table", "trigger"),
    [
        ({"every": "1m30s"}, EveryTrigger(90_000)),
        ({"every": "1s", "anchor": "1970-01-01T00:00:00.500Z"}, EveryTrigger(1_000, 500)),
        ({"at": "2026-12-01T10:00:00+01:00"}, AtTrigger(1_796_115_600_000)),
        ({"schedule": "*/5 * * * *"}, CronTrigger("*/5 * * * *")),
        ({"schedule": "*/2 * * * * *"}, CronTrigger("*/2 * * * * *")),
        ({}, ManualTrigger()),
    ],
)
def test_each_kind_of_time_trigger_is_read(table: dict[str, Any], trigger: object) -> None:
    assert read_job({"name": "a", "shell": "true"} | table).definition.trigger == trigger


@pytest.mark.parametrize(
    ("http", "task"),
    [
        ({"url": "http://x/"}, HttpTask("GET", "http://x/")),
        ({"url": "http://x/", "method": "put", "body": "hi"}, HttpTask("PUT", "http://x/", (), b"hi")),
        ({"url": "http://x/", "body_base64": "/w=="}, HttpTask("POST", "http://x/", (), b"\xff")),
        (
            {"url": "https://x/", "json": {"a": [1]}, "expect": {"status": [200, 204]}},
            HttpTask("POST", "https://x/", (("Content-Type", "application/json"),), b'{"a":[1]}', (200, 204)),
        ),
        (
            {"url": "http://x/", "json": None, "headers": {"content-type": "a/b"}, "expect": 201},
            HttpTask("POST", "http://x/", (("content-type", "a/b"),), b"null", (201,)),
        ),
        (
            {"url": "https://x/", "expect": {"body": "ok", "json": {"a": True}}, "ca": "/etc/ca.pem"},
            HttpTask("GET", "https://x/", expect_body="ok", expect_json='{"a":true}', ca="/etc/ca.pem"),
        ),
        (
            {"url": "https://x/", "expect": {"json": '{"error": null}'}},
            HttpTask("GET", "https://x/", expect_json='{"error":null}'),
        ),
    ],
)
def test_http_tasks_are_read(http: dict[str, Any], task: HttpTask) -> None:
    assert read_job({"name": "a", "every": "1s", "http": http}).definition.task == task


def test_class_tasks_are_read() -> None:
    table = {"name": "a", "class": "acme.jobs:Report", "memory_max": "256MiB", "cwd": "/srv", "env": {"A": "b"}}
    env = (EnvEntry("A", SecretSource.LITERAL, "b"),)
    assert read_job(table).definition.task == ClassTask("acme.jobs:Report", env, "/srv", 256 << 20)


@pytest.mark.parametrize(
    ("change", "path", "message"),
    [
        ({"class": "acme.jobs.Report"}, "class", "acme.jobs:Report"),
        ({"class": "acme.jobs:"}, "class", "must be a module, a colon"),
        ({"class": 5}, "class", "must be text"),
        ({"shell": "x"}, "class", "give exactly one of"),
        ({"user": "x"}, "user", "only with command or shell"),
        ({"memory_max": "much"}, "memory_max", "512MiB"),
    ],
)
def test_a_problem_of_a_class_names_its_key(change: dict[str, Any], path: str, message: str) -> None:
    found = problems({"name": "a", "class": "acme.jobs:Report"} | change)
    assert list(found) == [path]
    assert message in found[path]


def test_memory_max_and_background_are_allowed_only_for_tasks_with_processes() -> None:
    task = read_job(PLAIN | {"memory_max": "1GB", "background": "keep"}).definition.task
    assert isinstance(task, CommandTask)
    assert (task.memory_max_bytes, task.background) == (10**9, Background.KEEP)
    chosen = [read_job(PLAIN | keys).definition.task.background for keys in ({}, {"background": "kill"})]
    assert chosen == [Background("kill"), Background.KILL] == [Background.WAIT, Background("end")]
    call = {"name": "a", "http": {"url": "http://x/"}}
    assert problems(call | {"memory_max": "1GB"}) == {
        "memory_max": "allowed only with command or shell or script or class or container"
    }
    assert problems(call | {"background": "keep"}) == {
        "background": "allowed only with command or shell or script or container"
    }


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"processes_max": 40_000}, "must be 0 (the default) to 32768"),
        ({"processes_max": -1}, "must be 0 (the default) to 32768"),
        ({"processes_max": "nine"}, "must be a whole number; got text in quotes"),
    ],
)
def test_processes_max_is_limited(change: dict[str, Any], message: str) -> None:
    assert read_job(PLAIN | {"processes_max": 9}).definition.processes_max == 9
    assert problems(PLAIN | change) == {"processes_max": message}


def test_processes_max_is_allowed_only_for_tasks_with_processes() -> None:
    call = {"name": "a", "every": "1s", "http": {"url": "http://h/"}}
    assert problems(call | {"processes_max": 9}) == {
        "processes_max": "allowed only with command or shell or script or class or container"
    }
    assert "processes_max" in flaw(replace(read_job(call).definition, processes_max=9))
    (plain, other) = read_document({"defaults": {"processes_max": 9}, "jobs": [PLAIN, call | {"name": "b"}]}).specs
    assert (plain.definition.processes_max, other.definition.processes_max) == (9, 0)


@pytest.mark.parametrize("key", sorted(PLANNED_KEYS))
def test_planned_keys_are_refused(key: str) -> None:
    assert problems(PLAIN | {key: 1}) == {key: "not supported by this version"}


def test_no_planned_key_is_accepted() -> None:
    assert not PLANNED_KEYS & set(JOB_KEYS)


@pytest.mark.parametrize(
    ("change", "path", "message"),
    [
        ({"shedule": "x"}, "shedule", "did you mean schedule?"),
        ({"misfire": {"polcy": "all"}}, "misfire.polcy", "did you mean policy?"),
        ({"misfire": {"policy": "al"}}, "misfire.policy", "did you mean all?"),
        ({"misfire": {"max": 0}}, "misfire.max", "from 1 to"),
        ({"misfire": {"window": "x"}}, "misfire.window", "duration"),
        ({"overlap": "forbidd"}, "overlap", "forbid, allow, queue_one, queue_all, replace"),
        ({"timeout": [5]}, "timeout", "text in quotes; got a list"),
        ({"timeout": "5"}, "timeout", "30s"),
        ({"timeout": "31d"}, "timeout", "4w2d"),
        ({"paused": "yes"}, "paused", "true or false"),
        ({"nodes": "a b"}, "nodes", "a list"),
        ({"nodes": ["a", 1]}, "nodes[1]", "text in quotes"),
        ({"nodes": ["a", "a"]}, "nodes", "twice"),
        ({"nodes": ["a b"]}, "nodes", "letters"),
        ({"name": "a b"}, "name", "letters"),
        ({"name": "a:run"}, "name", "letters"),
        ({"name": ""}, "name", "letters"),
        ({"name": "x" * 129}, "name", "1 to 128"),
        ({"namespace": "a/b"}, "namespace", "letters"),
        ({"every": "10ms"}, "every", "from 100ms"),
        ({"every": "soon"}, "every", "duration"),
        ({"at": "2026-12-01T10:00:00Z"}, "at", "give only one of schedule, every, at, when, webhook, on"),
        ({"anchor": "yesterday"}, "anchor", "2026-12-01T10:00:00Z"),
        ({"anchor": "2026-12-01T10:00:00"}, "anchor", "offset"),
        ({"dst": {"gap": "skip"}}, "dst", "only with schedule"),
        ({"timezone": "Europe/Berln"}, "timezone", "Europe/Berlin"),
        ({"command": ["x"]}, "shell", "give exactly one of command, shell, script, http, tcp, class and"),
        ({"http": {"url": "http://x"}}, "http", "give exactly one of command, shell, script, http, tcp, class and"),
        ({"shell": " "}, "shell", "empty"),
        ({"shell": "a\0b"}, "shell", "NUL"),
        ({"shell": "x" * 70_000}, "shell", "at most"),
        ({"cwd": "srv"}, "cwd", "absolute"),
        ({"env": {"1A": "x"}}, "env.1A", "must not start with a digit"),
        ({"env": {"PEERCRON_JOB": "x"}}, "env.PEERCRON_JOB", "peercron sets these variables itself"),
        ({"env": {"A": 1.5}}, "env.A", "{file = …}"),
        ({"env": {"A": {"fil": "x"}}}, "env.A", "did you mean file?"),
        ({"env": {"A": {"file": "x", "env": "y"}}}, "env.A", "one of"),
        ({"env": {"A": {}}}, "env.A", "one of"),
        ({"env": {f"A{n}": "x" for n in range(300)}}, "env", "at most 256"),
        ({"owner": "x" * 600}, "owner", "512"),
    ],
)
def test_a_problem_names_its_key(change: dict[str, Any], path: str, message: str) -> None:
    found = problems(PLAIN | change)
    assert list(found) == [path]
    assert message in found[path]


@pytest.mark.parametrize(
    ("http", "path", "message"),
    [
        ({}, "http.url", "required"),
        ({"url": "ftp://x"}, "http.url", "http://host"),
        ({"url": "http://"}, "http.url", "http://host"),
        ({"url": "http://x:99999/"}, "http.url", "http://host"),
        ({"url": "http://x/\n"}, "http.url", "http://host"),
        ({"url": "http://x", "method": "BREW"}, "http.method", "GET"),
        ({"url": "http://x", "heders": {}}, "http.heders", "did you mean headers?"),
        ({"url": "http://x", "headers": {"a": "b\r\nc: d"}}, "http.headers.a", "valid header"),
        ({"url": "http://x", "headers": {"a": "1", "A": "2"}}, "http.headers", "twice"),
        ({"url": "http://x", "body": "a", "json": 1}, "http.json", "one of"),
        ({"url": "http://x", "body_base64": "?"}, "http.body_base64", "base64"),
        ({"url": "http://x", "expect": 99}, "http.expect", "statuses"),
        ({"url": "http://x", "expect": {"within": "5s"}}, "http.expect.within", "unknown"),
    ],
)
def test_a_problem_of_an_http_task_names_its_key(http: dict[str, Any], path: str, message: str) -> None:
    found = problems({"name": "a", "every": "1s", "http": http})
    assert list(found) == [path]
    assert message in found[path]


def test_a_cron_expression_that_never_fires_is_refused() -> None:
    assert "never fires" in problems({"name": "a", "shell": "x", "schedule": "0 0 31 2 *"})["schedule"]


def test_a_command_must_be_a_list_with_a_program() -> None:
    assert "a list" in problems({"name": "a", "every": "1s", "command": "echo hi"})["command"]
    assert "give exactly one of" in problems({"name": "a", "every": "1s"})["command"]
    assert "must start with a program" in problems({"name": "a", "every": "1s", "command": []})["command"]


def test_an_http_task_has_no_working_directory() -> None:
    assert "only with command" in problems({"name": "a", "http": {"url": "http://x"}, "cwd": "/"})["cwd"]


def test_all_problems_of_all_jobs_are_reported_at_once() -> None:
    found = document_problems({
        "version": 2, "ownr": "x", "defaults": {"timeout": "soon"},
        "jobs": [PLAIN | {"overlap": "x", "user": 1}, PLAIN | {"name": "b", "tiemout": "1s"}, 7, {}],
    })  # fmt: skip
    expected = ["ownr", "version", "defaults.timeout", "jobs[0].overlap", "jobs[0].user", "jobs[1].tiemout", "jobs[2]"]
    assert [*found][:7] == expected
    assert found["jobs[3].name"] == "required"


@pytest.mark.parametrize("document", [None, [], "x", {"jobs": {}}, {"defaults": []}, {"jobs": None}, {"version": True}])
def test_an_invalid_document_is_refused(document: object) -> None:
    assert document_problems(document)


def test_names_are_unique_in_a_namespace() -> None:
    assert "must be unique" in document_problems({"jobs": [PLAIN, PLAIN]})["jobs[1].name"]
    assert len(read_document({"jobs": [PLAIN, PLAIN | {"namespace": "b"}]}).definitions) == 2


def test_defaults_apply_to_keys_that_a_job_does_not_have() -> None:
    document = read_document({
        "version": 1, "owner": "ops",
        "defaults": {"timezone": "Europe/Berlin", "timeout": "15m", "env": {"A": "1", "B": "1"}, "cwd": "/srv"},
        "jobs": [
            {"name": "a", "schedule": "0 2 * * *", "shell": "x", "timeout": "1s", "env": {"B": "2"}},
            {"name": "b", "every": "1s", "http": {"url": "http://x"}, "owner": "me"},
        ],
    })  # fmt: skip
    one, two = document.definitions
    assert (one.owner, one.timeout_ms, one.trigger) == ("ops", 1_000, CronTrigger("0 2 * * *", "Europe/Berlin"))
    assert isinstance(one.task, CommandTask)
    assert [(entry.name, entry.value) for entry in one.task.env] == [("A", "1"), ("B", "2")]
    assert (two.owner, two.timeout_ms) == ("me", 900_000)


def test_a_default_time_zone_applies_to_every_trigger_with_a_time() -> None:
    times = {"a": {"every": "1d"}, "b": {"at": "2026-12-24T18:00:00"}, "c": {"after": ["a"]}}
    jobs = [{"name": name, "shell": "x"} | time for name, time in times.items()]
    in_zone = [{"timezone": "Europe/Berlin"} | job for job in jobs[:2]] + jobs[2:]
    document = read_document({"defaults": {"timezone": "Europe/Berlin"}, "jobs": jobs})
    assert document.definitions == read_document({"jobs": in_zone}).definitions
    assert document.definitions[0].trigger == CronTrigger("0 0 * * *", "Europe/Berlin")


@pytest.mark.parametrize(
    ("defaults", "job"),
    [
        ({"dst": {"gap": "skip"}}, {"schedule": "@every 5m"}),
        ({"retry": 3}, {"guarantee": "at-most-once"}),
        ({"slice": "10s"}, {"every": "1s", "mode": "Slice"}),
    ],
)
def test_other_spellings_do_not_change_which_defaults_apply(defaults: dict[str, Any], job: dict[str, Any]) -> None:
    (spec,) = read_document({"defaults": defaults, "jobs": [{"name": "a", "shell": "x"} | job]}).specs
    assert not spec.definition.retry.max
    assert spec.definition.slice_ms == (10_000 if "mode" in job else 0)


@pytest.mark.parametrize("key", ["name", "schedule", "command", "after", "queue"])
def test_a_key_of_a_single_job_is_no_default_but_is_not_called_unknown(key: str) -> None:
    assert document_problems({"defaults": {key: "x", "timeuot": "1s"}}) == {
        f"defaults.{key}": "cannot be a default; set it in each job",
        "defaults.timeuot": "unknown key; did you mean timeout?",
    }


def test_a_job_in_mode_slice_is_read() -> None:
    more = {"mode": "slice", "slice": "10s", "on_absent": "fill", "nodes": ["b", "a"]}
    definition = read_job(PLAIN | more).definition
    assert (definition.mode, definition.slice_ms, definition.on_absent) == (Mode.SLICE, 10_000, OnAbsent.FILL)
    assert definition.nodes == ("b", "a")


@pytest.mark.parametrize(
    ("more", "path", "message"),
    [
        ({"mode": "slice", "on_absent": "fill"}, "slice", 'required with mode = "slice"'),
        ({"mode": "slice", "on_absent": "fill", "slice": "1s"}, "slice", "must be from 5s to"),
        ({"mode": "slice", "on_absent": "leave", "slice": "9s"}, "on_absent", "must be one of skip, fill"),
        ({"slice": "10s"}, "slice", 'allowed only with mode = "slice"'),
        ({"on_absent": "fill"}, "on_absent", 'allowed only with mode = "slice"'),
    ],
)
def test_a_problem_of_a_slice_names_its_key(more: dict[str, object], path: str, message: str) -> None:
    assert message in problems(PLAIN | more)[path]


def test_a_job_of_an_application_gets_only_the_defaults_that_it_can_follow() -> None:
    defaults = {"timeout": "15m", "retry": 3, "nodes": ["a"], "namespace": "shop", "tags": ["x"], "notify": ["ops"]}
    job = {"name": "a", "application": {"function": "shop:report"}}
    (found,) = read_document({"defaults": defaults, "jobs": [job]}).definitions
    assert found == read_job(job | {"namespace": "shop", "tags": ["x"], "notify": ["ops"]}).definition
    with pytest.raises(ConfigError, match="timeout: cannot be set"):
        read_document({"defaults": defaults, "jobs": [job | {"timeout": "1m"}]})


def test_default_slices_apply_only_to_jobs_in_mode_slice() -> None:
    defaults = {"slice": "10s", "on_absent": "fill"}
    sliced, plain = read_document(
        {"defaults": defaults, "jobs": [PLAIN | {"mode": "slice"}, PLAIN | {"name": "b"}]}
    ).definitions
    assert (sliced.slice_ms, plain.slice_ms) == (10_000, 0)


@pytest.mark.parametrize("more", [{"every": "15m"}, {"every": "1d", "anchor": "2026-12-01T05:00:00"}])
def test_an_interval_may_have_a_time_zone_that_does_not_matter(more: dict[str, str]) -> None:
    trigger = read_job({"name": "a", "shell": "x", "timezone": "Asia/Kolkata"} | more).definition.trigger
    assert isinstance(trigger, EveryTrigger)


@pytest.mark.parametrize("name", ["täglich", "日次レポート", "отчёт-1", "تقرير", "रिपोर्ट"])
def test_a_name_may_have_letters_of_any_language(name: str) -> None:
    assert read_job(PLAIN | {"name": name}).definition.name == name


def test_names_with_composed_and_decomposed_letters_are_equal() -> None:
    composed, decomposed = "t\u00e4glich", "ta\u0308glich"
    assert read_job(PLAIN | {"name": decomposed, "after": [decomposed], "every": None}).definition.name == composed
    assert (
        "must be unique"
        in document_problems({"jobs": [PLAIN | {"name": n} for n in (composed, decomposed)]})["jobs[1].name"]
    )


def test_the_error_for_a_name_with_spaces_suggests_a_valid_name() -> None:
    assert problems(PLAIN | {"name": "Nightly: the report"})["name"].endswith("; write Nightly-the-report")
    assert read_job(PLAIN | {"name": " a "}).definition.name == "a"


@pytest.mark.parametrize(
    "name", ["a\u00a0b", "a\u202eb", "a\u200bb", "a→b", "a。b", "\ud800", "a\u0085b", "a\u061cb", "a\u1680b"]
)
def test_spaces_symbols_and_invisible_characters_in_a_name_are_refused(name: str) -> None:
    assert "letters" in problems(PLAIN | {"name": name})["name"]


def test_a_job_has_a_description_and_tags() -> None:
    definition = read_job(PLAIN | {"description": "sends\ninvoices ", "tags": ["a", "b", "a"]}).definition
    assert (definition.description, definition.tags) == ("sends\ninvoices", ("a", "b"))
    assert list(problems(PLAIN | {"tags": [""]})) == ["tags"]
    assert list(problems(PLAIN | {"description": "x" * 5_000})) == ["description"]


@pytest.mark.parametrize(
    ("every", "expected"),
    [
        ("1d", CronTrigger("0 0 * * *", "Europe/Berlin")),
        ("6h", CronTrigger("0 */6 * * *", "Europe/Berlin")),
        ("2d", EveryTrigger(172_800_000, 172_800_000 - 3_600_000, timezone="Europe/Berlin")),
        ("1h", EveryTrigger(3_600_000, timezone="Europe/Berlin")),
    ],
)
def test_an_interval_counts_from_midnight_in_its_time_zone(every: str, expected: Trigger) -> None:
    document = {"jobs": [{"name": "a", "shell": "x", "every": every, "timezone": "Europe/Berlin"}]}
    (spec,) = read_document(document).specs
    assert spec.definition.trigger == expected


@pytest.mark.parametrize("every", ["1h", "30m", "20s"])
def test_a_calendar_has_the_days_of_the_time_zone_of_an_interval(every: str) -> None:
    table = {"name": "a", "shell": "x", "every": every, "timezone": "Asia/Tokyo", "calendar": {"exclude": ["off"]}}
    job = Job("1", read_job(table).definition, 1, 0, 0)
    slots = [parse_instant_ms(f"{text}+09:00") for text in ("2026-12-24T23:00:00", "2026-12-25T00:00:00")]
    assert [slot for slot, _ in left_out(job, {"off": ("2026-12-25",)}, slots)] == slots[1:]
