"""Which defaults of a signature become params of later steps."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from datetime import date, timedelta
from inspect import Parameter
from pathlib import Path

import pytest

from peercron import job
from peercron.core.limits import PARAMS_BYTES_MAX, PARAMS_MAX
from peercron.errors import NoLeader
from peercron.jobs.signature_defaults import defaults_of
from peercron.testing import LocalCluster
from peercron.testing.attempt import LocalAttempt

SECRET = "terces-a"[::-1]


@dataclass
class Login:
    password: str


def read(**values):
    return defaults_of(read, [Parameter(name, Parameter.KEYWORD_ONLY, default=each) for name, each in values.items()])


def test_values_have_the_text_that_a_user_would_type():
    found = read(a="", b=False, c=date(2026, 1, 2), d=timedelta(hours=1), e=Path("/srv"), f={"k": [1]}, g=None)
    assert found == ({"a": "", "b": "false", "c": "2026-01-02", "d": "1h", "e": "/srv", "f": '{"k": [1]}'}, {}, ("g",))


@pytest.mark.parametrize(
    "value", [SECRET, [SECRET], {SECRET: 1}, Login(SECRET), object(), b"x", "a\nb", [0] * PARAMS_BYTES_MAX]
)
def test_a_secret_or_unfit_value_is_left_out_alone(value):
    found = read(odd=value, db="prod")
    assert (found.params, list(found.left_out)) == ({"db": "prod"}, ["odd"])


def test_a_number_from_the_environment_may_be_a_secret_too(monkeypatch):
    for name, value in {"PIN": 13**4, "PORT": 5432, "SHLVL": 3**2, "PEERCRON_FENCING_TOKEN": 60 * 60}.items():
        monkeypatch.setenv(name, str(value))
    found = read(pin=13**4, port=5432, tries=3**2, wait_s=60 * 60)
    assert (list(found.params), list(found.left_out)) == (["port", "tries", "wait_s"], ["pin"])


def test_the_defaults_fit_into_the_headers_that_web_servers_accept():
    found = read(long=[0] * 3_000, first=[0] * 1_000, second=[0] * 1_000, db="prod")
    assert (list(found.params), list(found.left_out)) == (["first", "db"], ["long", "second"])


def test_the_names_and_their_number_are_valid_for_params():
    assert read(n=1, N=2, größe=3).params == {"n": "1"}
    assert len(read(**{f"p{n}": n for n in range(PARAMS_MAX + 1)}).params) == PARAMS_MAX
    assert read(n=None, N=None, größe=None).other_names == ("N",)
    assert len(read(**{f"p{n}": None for n in range(PARAMS_MAX + 1)}).other_names) == PARAMS_MAX


@job
def export(db: str = "prod", key: str = SECRET) -> None:
    assert (db, key) == ("prod", SECRET)


@job(after=["export"])
def load(ctx):
    return dict(ctx.params)


def test_a_secret_stays_out_of_the_cluster_and_the_run_says_so(caplog):
    with caplog.at_level(logging.INFO), LocalCluster(export, load) as cluster:
        assert cluster.flow("export").steps["load"].result == {"db": "prod"}
        assert SECRET not in repr(cluster.state) + caplog.text
    assert "do not get the default of key" in caplog.text


def test_the_run_fails_if_later_steps_cannot_get_its_defaults(monkeypatch):
    async def fail(*_):
        raise NoLeader("no leader")

    monkeypatch.setattr(LocalAttempt, "report_defaults", fail)
    with LocalCluster(export, load) as cluster:
        assert cluster.flow("export").steps["export"].reason.endswith("no leader")


def export_with_login(db="production", day=date(2026, 1, 2), password="tiger"):
    pass


def test_plain_defaults_are_passed_on_beside_a_password(caplog):
    with caplog.at_level(logging.INFO), LocalCluster(job(name="export")(export_with_login), load) as cluster:
        assert cluster.flow("export").steps["load"].result == {"db": "production", "day": "2026-01-02"}
    assert "do not get the default of password" in caplog.text


def test_the_first_run_replaces_a_password_that_0_6_has_stored(monkeypatch):
    with LocalCluster(job(name="export")(export_with_login), load) as cluster:
        with monkeypatch.context() as patch:
            patch.setattr("peercron.jobs.signature_defaults.is_secret_default", lambda *_: False)
            cluster.flow("export")
        assert "tiger" in repr(cluster.state.jobs)
        cluster.flow("export")
        cluster.flow("export")
        assert "tiger" not in repr(cluster.state.jobs)


def test_a_password_that_is_given_for_the_first_function_is_no_typo_for_a_step():
    @job(after=["export"], declared_params={"db": {}})
    def check(db):
        return {"db": db}

    with LocalCluster(job(name="export")(export_with_login), check) as cluster:
        assert cluster.flow("export", password="other").steps["check"].result == {"db": "production"}


def test_lock_per_still_takes_a_default_whose_name_suggests_a_secret():
    @job(lock="sync", lock_per="key")
    def sync(key="orders"):
        pass

    with LocalCluster(sync) as cluster:
        assert cluster.run("sync").state == "succeeded"
