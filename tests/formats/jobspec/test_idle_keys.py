"""A key has its effect, or it is refused."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.model.policies import Concurrency, ExitCodes, Misfire, MisfirePolicy, Overlap
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.formats.jobspec.render import render_job

JOB = {"name": "a", "shell": "x"}
LOCK_PER = {"lock": "deploy", "lock_per": "site", "params": {"site": "test"}}
#: The path of a key, keys with which it does nothing, and the keys that give it an effect.
IDLE = [
    ("timezone", {"timezone": "Europe/Berlin"}, {"every": "1h"}),
    ("misfire", {"misfire": "all", "webhook": True}, {"webhook": None, "every": "1h"}),
    ("misfire.max", {"misfire": {"max": 5}, "every": "1h"}, {"misfire": {"policy": "ALL", "max": 5}}),
    ("exit_codes.retry", {"exit_codes": {"retry": [75]}}, {"retry": 2}),
    ("exit_codes.retry", {"exit_codes": {"retry": 75}, "retry": {"max": "0"}}, {"queue": "q", "retry": {}}),
    ("mailfrom", {"mailfrom": "cron@example.org"}, {"mailto": "root"}),
    ("ping_also", {"ping_also": ["fail"]}, {"ping": "http://localhost/"}),
    ("keep_result", {"keep_result": 0, "shell": None, "class": "a:B"}, {"queue": "q"}),
    ("overlap", {"overlap": "forbid", "queue": "q"}, {"mode": "queue", "every": "1h"}),
]
REFUSED = [
    ("notify.remind", {"notify": {"to": [], "remind": "1d"}}, {"notify": {"remind": "1d"}}),
    ("notify.after", {"notify": {"to": [], "after": 3}}, {"notify": {"to": ["ops"], "after": 3}}),
    ("failback_after", {"mode": "standby", "failback": "never", "failback_after": "5m"}, {"failback": "auto"}),
    ("pause", {"pause": {"why": "new disks"}}, {"paused": True}),
    ("flow", {"flow": "forbid", "after": ["b"]}, {"after": ["b", "c"]}),
    ("lock_per", LOCK_PER | {"queue": "q"}, {"shell": None, "class": "a:B"}),
    ("mailto", {"mailto": "ops at example.org"}, {"mailto": "ops@example.org, root"}),
    ("shell", {"shell": "\n #!/bin/bash\ntrue"}, {"shell": "#!/bin/sh\ntrue"}),
    ("webhook_secret", {"webhook_secret": {"env": "A"}, "every": "1h"}, {"every": None, "webhook": True}),
    ("every", {"schedule": "@every 5m", "every": "1h"}, {"every": None}),
]


@pytest.mark.parametrize(("path", "keys", "mend"), IDLE + REFUSED)
def test_a_key_without_effect_is_refused(path: str, keys: dict[str, Any], mend: dict[str, Any]) -> None:
    with pytest.raises(ConfigError) as raised:
        read_job(JOB | keys)
    assert [problem.path for problem in raised.value.problems] == [path]
    read_job(JOB | keys | mend)


@pytest.mark.parametrize(("path", "keys", "_mend"), IDLE)
def test_a_default_goes_only_to_the_jobs_on_which_it_has_an_effect(path: str, keys: dict[str, Any], _mend: Any) -> None:
    own = {key: value for key, value in (JOB | keys).items() if value is not None}
    defaults = {(key := path.partition(".")[0]): own.pop(key)}
    assert read_document({"defaults": defaults, "jobs": [own]}).definitions == (read_job(own).definition,)


def test_the_export_of_a_stored_job_leaves_out_its_keys_without_effect() -> None:
    idle = {"misfire": Misfire(MisfirePolicy.ALL), "mailfrom": "a@b", "exit_codes": ExitCodes(retry=(75,))}
    assert render_job(replace(read_job(JOB).definition, **idle)) == JOB


@pytest.mark.parametrize(("given", "per_node"), [({"per_job": 4}, 4), ({"per_job": 4, "per_node": 1}, 1)])
def test_a_limit_for_the_job_alone_lets_it_take_that_many_items(given: dict[str, int], per_node: int) -> None:
    definition = read_job(JOB | {"queue": "q", "concurrency": given}).definition
    assert definition.concurrency == Concurrency(per_node, 4)
    assert read_job(render_job(definition)).definition == definition


@pytest.mark.parametrize(
    ("keys", "overlap"),
    [
        ({}, Overlap.ALLOW),
        ({"webhook": True}, Overlap.ALLOW),
        ({"overlap": "forbid"}, Overlap.FORBID),
        ({"every": "1h"}, Overlap.FORBID),
        ({"mode": "parallel", "shards": 2}, Overlap.FORBID),
    ],
)
def test_requests_with_a_lock_for_each_value_run_side_by_side(keys: dict[str, Any], overlap: Overlap) -> None:
    definition = read_job(JOB | LOCK_PER | keys).definition
    assert (definition.overlap, read_job(render_job(definition)).definition) == (overlap, definition)


def test_an_edit_does_not_let_the_runs_of_a_stored_job_with_lock_per_overlap() -> None:
    stored = replace(read_job(JOB | LOCK_PER).definition, overlap=Overlap.FORBID)
    assert read_job(render_job(stored)).definition.overlap is Overlap.QUEUE_ALL


@pytest.mark.parametrize(
    "keys",
    [
        {"env": {"PATH": "$HOME"}},
        {"shell": None, "http": {"url": "http://localhost/", "body": "{{x}}"}},
        {"schedule": "* 2 * * *"},
        {"shell": "ssh db 'date +\\%F'"},
    ],
)
def test_a_job_that_does_what_it_says_is_accepted(keys: dict[str, Any]) -> None:
    given = {key: value for key, value in keys.items() if key != "http" and value is not None}
    assert given.items() <= render_job(read_job(JOB | keys).definition).items()
