"""A command runs although the disk takes neither its record nor its output."""

from __future__ import annotations

import math
import os
import subprocess
from contextlib import suppress

import pytest

from peercron.core.model.task_kinds import CommandTask
from tests.execution.conftest import Harness

pytestmark = pytest.mark.root


@pytest.mark.parametrize("user", ["", "root"], ids=["spawned", "forked"])
@pytest.mark.parametrize("fault", ["full", "read_only"])
async def test_a_command_needs_no_disk(tmp_path, fault, user):
    node = Harness(tmp_path)
    node.data_dir.mkdir()
    if os.geteuid() or mount("-t", "tmpfs", "-o", "size=64k", "tmpfs", node.data_dir):
        pytest.skip("needs root, to mount a small disk")
    try:
        await node.supervisor.start()
        if fault == "full":
            with suppress(OSError):
                (node.data_dir / "junk").write_bytes(bytes(1 << 20))
        else:
            await node.close()
            (node.data_dir / "attempts" / "1-old.json").touch()
            assert not mount("-o", "remount,ro", node.data_dir)
            node.supervisor = node.new_supervisor()
            await node.supervisor.start()
        node.supervisor.set_lease(math.inf, math.inf)
        result = await node.run(CommandTask(shell="echo cleaning", user=user))
        assert (result.outcome.value, result.output_tail) == ("succeeded", "cleaning\n"), result.reason
    finally:
        await node.close()
        mount("--lazy", node.data_dir, program="umount")


def mount(*arguments, program="mount"):
    return subprocess.run([program, *arguments], check=False).returncode
