"""A class that a node lacks is told apart from an error in the class's module."""

from __future__ import annotations

import sys

import pytest

from peercron.jobs.class_loader import JobClassNotFound, load


@pytest.fixture
def module_file(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    yield tmp_path / "loaded_jobs.py"
    sys.modules.pop("loaded_jobs", None)


def test_a_missing_class_is_named(module_file) -> None:
    module_file.write_text("")
    with pytest.raises(JobClassNotFound, match="module loaded_jobs on this node has no class Report"):
        load("loaded_jobs:Report")


def test_an_attribute_error_of_the_module_is_not_taken_for_a_missing_class(module_file) -> None:
    module_file.write_text("import os\nos.no_such_function()\n")
    with pytest.raises(AttributeError, match="no_such_function"):
        load("loaded_jobs:Report")
