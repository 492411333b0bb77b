"""With `lock_per`, the runs of one value take turns, and hold up no other value."""

from __future__ import annotations

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import RunJob
from peercron.core.model.params import DeclaredParam
from peercron.core.model.policies import Concurrency, Mode, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.names import is_valid_name
from tests.core.builders import (
    SECOND,
    cluster,
    complaint,
    definition,
    finished,
)
from tests.core.pool_scenes import Scene

KEYS = {"pool": "", "lock": "ops/deploy", "lock_per": "site", "params": (("site", "test"),)}


def deploying(*sites, **keys):
    scene = Scene(2)
    scene.job("deploy", **KEYS | keys)
    for site in sites:
        scene.run("deploy", site=site)
    return scene


@pytest.mark.parametrize(
    "keys",
    [
        {},
        {"pool": "api"},
        {"concurrency": Concurrency(per_job=2)},
        {"mode": Mode.QUEUE, "queue": "default/q", "concurrency": Concurrency(2)},
        {"params": (), "declared_params": (DeclaredParam("site", required=True),)},
    ],
)
def test_a_backlog_of_one_value_holds_up_no_other(keys):
    scene = deploying(*"aaaab", **keys)
    assert (len(scene.live), list(scene.state.lock_grants)) == (2, ["ops/deploy.a", "ops/deploy.b"])
    assert len(scene.work_off()) == 5
    assert not scene.state.locks


def test_a_backlog_of_one_value_holds_up_no_repair_of_another():
    scene = deploying("b")
    failed = scene.live[0]
    scene.do(finished(failed, AttemptState.FAILED))
    scene.wait(SECOND)
    scene.run("deploy", "deploy", site="a")
    scene.do(RunJob("default/deploy", again=failed.id))
    assert scene.running == ["deploy a", "deploy b"]


def test_the_default_and_a_given_value_in_any_spelling_of_the_name_are_one_key():
    scene = deploying("test")
    scene.run("deploy")
    scene.run("deploy", SITE="test")
    assert len(scene.state.lock_waiters["ops/deploy.test"]) == 2


def test_any_text_gets_a_valid_lock_of_its_own():
    sites = ["", "a/b", "a b", "ü", "x" * 200, "x" * 201, "\x1b[2J", "A", "a"]
    scene = deploying(*sites, *sites)
    assert len(scene.live) == len(sites)
    assert all(is_valid_name(key.removeprefix("ops/")) for key in scene.state.locks)


def test_a_waiting_run_follows_a_new_default_and_the_others_keep_their_turn():
    scene = deploying("test", "test")
    waiters = dict(scene.state.lock_waiters["ops/deploy.test"])
    scene.run("deploy")
    scene.job("deploy", **KEYS | {"params": (("site", "stage"),)})
    assert (scene.running, scene.state.lock_waiters["ops/deploy.test"]) == (["deploy test", "deploy stage"], waiters)


def test_a_retry_keeps_its_value_when_the_param_is_renamed():
    scene = deploying("paris", retry=Retry(1))
    scene.do(finished(scene.live[0], AttemptState.FAILED))
    scene.job("deploy", **KEYS | {"lock_per": "city", "params": (("city", "test"),)})
    scene.run("deploy", city="paris")
    scene.wait(60 * SECOND)
    assert (scene.running, list(scene.state.lock_waiters)) == (["deploy paris"], ["ops/deploy.paris"])


@pytest.mark.parametrize(
    ("keys", "key"), [({"lock": ""}, "lock_per"), ({"params": ()}, "lock_per"), ({"lock": "ops/" + "x" * 96}, "lock")]
)
def test_lock_per_needs_a_lock_and_a_value(keys, key):
    assert complaint(cluster("a"), PutJob(definition(**KEYS | keys))) == key
