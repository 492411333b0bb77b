"""A job runs in the process of its test, so it must not find other values there than its `env` names."""

import os

import pytest

import peercron
from peercron import errors
from peercron.testing import InlineCalls, LocalCluster


@peercron.job(env={"SHOP_DB": "staging", "SHOP_TOKEN": {"secret": "token"}}, retry=False)
def database():
    return os.environ["SHOP_DB"]


@pytest.mark.parametrize("stand_in", [InlineCalls, lambda: LocalCluster(database)], ids=["inline", "cluster"])
def test_a_run_fails_unless_the_test_has_the_values_of_env(stand_in, monkeypatch):
    monkeypatch.setenv("SHOP_DB", "production")
    with stand_in():
        with pytest.raises(errors.CallFailed, match="has another SHOP_DB; set the job's values in the test"):
            database.enqueue_sync().result_sync()
        monkeypatch.setenv("SHOP_DB", "staging")
        assert database.enqueue_sync().result_sync() == "staging"
