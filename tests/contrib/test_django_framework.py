"""The backend finds its names in each version of the backport."""

import runpy
from types import SimpleNamespace

import pytest

from tests.style.project_tools import ROOT


@pytest.mark.parametrize("name", ["InvalidTaskError", "InvalidTask"], ids=["0.12", "later"])
def test_the_exception_for_an_invalid_task_is_found_by_either_name(monkeypatch, name):
    exceptions = pytest.importorskip("django_tasks.exceptions")
    pytest.importorskip("django_tasks.signals")  # before the settings are replaced
    for each in ("InvalidTaskError", "InvalidTask"):
        monkeypatch.delattr(exceptions, each, raising=False)
    monkeypatch.setattr(exceptions, name, LookupError, raising=False)
    monkeypatch.setattr("django.conf.settings", SimpleNamespace(configured=True, INSTALLED_APPS=["django_tasks"]))
    assert runpy.run_path(str(ROOT / "peercron/contrib/django/framework.py"))["InvalidTask"] is LookupError
