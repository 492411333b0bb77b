"""The note on a job that finds itself agrees with real processes."""

import os

import pytest

from peercron.core.model.task_kinds import CommandTask
from tests.system.shell.test_own_process import noted


@pytest.mark.processes
@pytest.mark.parametrize(
    "line",
    [
        "pgrep -f NAME",
        "pgrep -f '[z]REST'",
        "pgrep NAME",
        "ps aux | grep NAME | grep -v grep",
        "ps -ef | grep '[z]REST'",
        "ps -e | grep NAME",
    ],
)
@pytest.mark.parametrize("key", ["script", "shell"])
async def test_the_note_is_there_exactly_if_a_real_run_finds_itself(node, key, line):
    name = f"z{os.getpid()}dump"
    text = f"{line.replace('NAME', name).replace('REST', name[1:])} >/dev/null && echo found; true\n"

    async def finds_itself(**task):
        output = (await node.run(CommandTask(**task))).output_tail
        assert output == "found\n" * bool(noted(**task))
        return bool(output)

    if await finds_itself(**({"script": text, "script_name": name} if key == "script" else {"shell": text})):
        assert not await finds_itself(script=text, script_name="job")
