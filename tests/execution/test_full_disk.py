"""Attempts start, are adopted and report, although the disk has no free byte and no free inode."""

from __future__ import annotations

import math
import os
import shutil
import socket
from contextlib import suppress

import pytest

from peercron.core.model.task_kinds import CommandTask
from peercron.execution.guardian.folders import LOCK_NAME, abstract_address
from peercron.execution.memory_folder import find_memory_folder
from tests.execution.shepherd.test_unwritable_disk import mount
from tests.execution.test_job_classes import JobClassHarness
from tests.polling import until

pytestmark = pytest.mark.root

UNTIL_GO = "until [ -e go ]; do sleep 0.02; done"


@pytest.fixture
async def node(tmp_path):
    node = JobClassHarness(tmp_path)
    node.data_dir.mkdir()
    if os.geteuid() or mount("-t", "tmpfs", "-o", "size=8m,nr_inodes=64", "tmpfs", node.data_dir):
        pytest.skip("needs root, to mount a small disk")
    try:
        await start(node)
        yield node
        await node.close()
    finally:
        if folder := find_memory_folder(node.data_dir):
            shutil.rmtree(folder)
        mount("--lazy", node.data_dir, program="umount")


async def start(node):
    node.supervisor = node.new_supervisor()
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)


def fill(node):
    for n in range(64):
        with suppress(OSError):
            (node.data_dir / f"junk-{n}").write_bytes(bytes(8 << 20))


async def long_attempt(node, shell=UNTIL_GO):
    node.supervisor.launch(spec := node.spec(shell), 60)
    await until(lambda: (spec.run_id, spec.token) in node.started)
    return spec.run_id, spec.token


async def test_each_of_several_restarts_adopts_all_attempts(node):
    fill(node)
    keys = []
    for _ in range(4):
        keys.append(await long_attempt(node))
        await node.supervisor.detach(0)
        await start(node)
        assert set(node.supervisor.running) == set(keys)
    script = await node.run(CommandTask(script="#!/bin/sh\necho cleaning\n"), results="{}")
    assert (script.outcome.value, script.output_tail) == ("succeeded", "cleaning\n")
    assert script.reason == "output lost: No space left on device"
    assert (await node.run_class("Plain")).outcome.value == "succeeded"
    assert [module.problem for module in await node.supervisor.scan()] == [""]
    (node.folder / "go").touch()
    assert {(await node.result(key)).outcome.value for key in keys} == {"succeeded"}


async def test_another_user_cannot_take_the_attempts(node):
    fill(node)
    key = await long_attempt(node)
    await node.supervisor.detach(0)
    address = abstract_address((node.data_dir / LOCK_NAME).stat())
    with socket.socket(socket.AF_UNIX) as other:

        def connect():
            os.seteuid(65534)
            try:
                return not other.connect_ex(address)
            finally:
                os.seteuid(0)

        await until(connect)
        other.settimeout(10)
        assert other.recv(1) == b""
    await start(node)
    assert list(node.supervisor.running) == [key]


@pytest.mark.parametrize("fills", ["cat /dev/zero > data/large", "seq 64 | sed s,^,data/, | xargs touch"])
async def test_the_attempt_that_has_filled_the_disk_is_known_and_not_its_victims(node, fills):
    assert not (await node.run("head -c 1M /dev/zero > data/some; exit 1")).has_filled_disk
    assert (await node.run(fills)).has_filled_disk
    victim = await node.run("head -c 9M /dev/zero > data/more")
    assert (victim.outcome.value, victim.has_filled_disk) == ("failed", False)


async def test_a_halt_names_the_running_attempts_that_have_filled_the_disk(node):
    await long_attempt(node)
    filler = await long_attempt(node, f"cat /dev/zero > data/large; touch full; {UNTIL_GO}")
    await until((node.folder / "full").exists)
    assert await node.supervisor.halt(is_disk_full=True) == [filler]
