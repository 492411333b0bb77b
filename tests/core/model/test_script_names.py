"""The copy of a script has the name of its file, or else that of its job."""

from __future__ import annotations

import pytest

from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask, name_of_copy
from peercron.core.model.triggers import ManualTrigger
from peercron.core.reasons import code_of
from peercron.core.validation.jobs import flaw


def named(name):
    return Definition("a", ManualTrigger(), CommandTask(script="date\n", script_name=name))


@pytest.mark.parametrize("name", [".", "..", "../a", "a\0", "a\n", "ä" * 128])
def test_a_name_must_be_that_of_a_file(name):
    assert code_of(flaw(named(name))) == "invalid_script_name"
    assert name_of_copy(name, "shop/backup") == "backup"


def test_each_job_gives_a_name_that_interpreters_take():
    assert name_of_copy("dump ä.sh", "shop/backup") == "dump ä.sh"
    assert [name_of_copy("", key) for key in ("a/feed.json", "a/" + "ä" * 128, "")] == [
        "feed_json",
        "ä" * 127,
        "script",
    ]
