"""The name of a script must be that of a file."""

from __future__ import annotations

import pytest

from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.reasons import code_of
from peercron.core.validation.jobs import flaw


def named(name):
    return Definition("a", ManualTrigger(), CommandTask(script="date\n", script_name=name))


@pytest.mark.parametrize("name", [".", "..", "../a", "a\0", "a\n", "ä" * 128])
def test_a_name_must_be_that_of_a_file(name):
    assert code_of(flaw(named(name))) == "invalid_script_name"
