"""A job's own table replaces that of [defaults], and a note names the keys that the job loses by that."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from peercron.formats.jobspec.commands import seed_command
from peercron.formats.jobspec.parse import JobSpec, notes_on_defaults, read_document

RETRY = {"max": 3, "base": "1m", "cap": "1h"}
EXPECT = {"start": "5m", "success": "26h"}


def spec_of(defaults: dict[str, Any], own: dict[str, Any]) -> JobSpec:
    document = {"defaults": defaults, "jobs": [{"name": "a", "schedule": "0 2 * * *", "shell": "x"} | own]}
    (spec,) = read_document(document).specs
    assert dict(notes_on_defaults(document)) == ({spec.key: spec.notes} if spec.notes else {})
    return spec


@pytest.mark.parametrize(
    ("key", "default", "own", "lost"),
    [
        ("expect", EXPECT, {"end": "1h"}, ["start", "success"]),
        ("retry", RETRY, {"max": 5}, ["base", "cap"]),
        ("retry", RETRY | {"backoff": "exponential"}, {"max": 5, "cap": "2h"}, ["base"]),
        ("notify", {"to": ["ops"], "remind": "1h"}, {"after": 3}, ["to", "remind"]),
        ("misfire", {"policy": "all", "window": "6h"}, {"policy": "latest"}, ["window"]),
        ("calendar", {"move": "next", "exclude": ["free"]}, {"include": ["open"]}, ["exclude", "move"]),
        ("keep", {"history": "90d"}, {"output": "2d"}, ["history"]),
        ("concurrency", {"per_node": 2}, {"per_job": 4}, ["per_node"]),
        ("exit_codes", {"success": [24], "retry": [75]}, {"no_retry": [2]}, ["success"]),
        ("dst", {"gap": "skip"}, {"overlap": "both"}, ["gap"]),
        ("flow", {"within": "2h"}, {"overlap": "forbid"}, ["within"]),
    ],
)
def test_the_lost_keys_are_named_and_the_advice_ends_the_note(key: str, default: Any, own: Any, lost: Any) -> None:
    spec = spec_of({key: default}, {key: own})
    assert spec.definition == spec_of({}, {key: own}).definition
    (note,) = spec.notes
    assert f"so the job lacks {', '.join(f'{key}.{name}' for name in lost)};" in note
    assert spec_of({key: default}, {key: own | {name: default[name] for name in lost}}).notes == ()


@pytest.mark.parametrize(
    ("defaults", "own", "lost"),
    [
        ({"retry": RETRY}, {"retry": 5}, "retry.base, retry.cap"),
        ({"notify": "ops"}, {"notify": {"after": 2}}, "notify.to"),
        ({"params": {"day": {"choices": ["mon"]}}}, {"params": {"day": {"default": "mon"}}}, "params.day.choices"),
        ({"params": {"day": "mon"}}, {"params": {"day": {"pattern": "..."}}}, "params.day.default"),
    ],
)
def test_short_forms_and_the_tables_of_params_count_too(defaults: Any, own: Any, lost: str) -> None:
    (note,) = spec_of(defaults, own).notes
    assert f"lacks {lost};" in note


@pytest.mark.parametrize(
    ("defaults", "own"),
    [
        ({"retry": RETRY}, {}),
        ({"retry": RETRY}, {"retry": 0}),
        ({"retry": RETRY}, {"retry": {"max": "0"}}),
        ({"retry": RETRY}, {"retry": None}),
        ({"retry": 3}, {"retry": {"max": 5, "base": "1s"}}),
        ({"expect": EXPECT}, {"expect": {}}),
        ({"expect": EXPECT}, {"expect": {"start": "1m", "success": "0s"}}),
        ({"notify": {"to": ["ops"], "after": 3}}, {"notify": []}),
        ({"notify": {"to": ["ops"], "after": 1}}, {"notify": "dev"}),
        ({"calendar": {"exclude": ["free"], "move": "next"}}, {"calendar": {"exclude": []}}),
        ({"env": {"A": {"file": "/a"}}}, {"env": {"B": "b", "A": {"env": "A"}}}),
        ({"params": {"day": {"choices": ["mon"]}}}, {"params": {"day": "mon"}}),
        ({"flow": {"within": "2h"}}, {"flow": "forbid", "after": ["b"]}),
    ],
)
def test_there_is_no_note_if_nothing_is_lost_or_the_job_switches_it_off(defaults: Any, own: Any) -> None:
    table = {"name": "a", "shell": "x"} | ({} if "after" in own else {"schedule": "0 2 * * *"}) | own
    assert read_document({"defaults": defaults, "jobs": [table]}).specs[0].notes == ()


def test_a_seed_logs_the_notes_of_its_jobs(tmp_path: Path) -> None:
    text = '[defaults]\nretry = {max = 3, base = "1m"}\n[[jobs]]\nname = "a"\nshell = "x"\nretry = 1\n'
    (path := tmp_path / "jobs.toml").write_text(text + 'pause = {why = "x"}')
    seed_command(path, (notes := list[str]()).append)
    assert [note.split(": ")[1:3] for note in notes] == [["job a", "pause"], ["job a", "retry"]]
