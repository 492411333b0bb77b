"""The next process of a node imports its modules while the previous one still runs. Here, nodes are shell scripts."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import uvloop

from peercron.embedded.node_process import keep_running
from tests.polling import until


async def test_a_node_is_prepared_first_and_starts_when_it_may(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    events, program = tmp_path / "events", tmp_path / "python"
    events.touch()
    program.write_text(f"#!/bin/sh\necho prepared >> {events}\nhead -c 1 > {tmp_path}/read\necho started >> {events}\n")
    program.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(program))

    async def may_prepare() -> None: ...

    async def may_start() -> None:
        await until(lambda: events.read_text() == "prepared\n")

    running = asyncio.create_task(keep_running("a:7400", list, may_prepare, may_start))
    await until(lambda: events.read_text() == "prepared\nstarted\n")
    assert (tmp_path / "read").read_bytes() == b"\n"
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running


async def test_a_node_does_not_report_to_the_systemd_unit_of_its_application(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    given, program = tmp_path / "given", tmp_path / "python"
    program.write_text(f'#!/bin/sh\necho "$SHOP $NOTIFY_SOCKET." > {given}\n')
    program.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(program))
    monkeypatch.setenv("SHOP", "7")
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "none"))

    async def at_once() -> None: ...

    running = asyncio.create_task(keep_running("a:7400", list, at_once, at_once))
    await until(lambda: given.exists() and given.read_text() == "7 .\n")
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running


@pytest.mark.parametrize("new_loop", [asyncio.SelectorEventLoop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def test_a_node_starts_outside_the_process_group_of_its_application(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, new_loop: Callable[[], asyncio.AbstractEventLoop]
) -> None:
    """A terminal sends Ctrl-C to the whole process group."""
    pid, program = tmp_path / "pid", tmp_path / "python"
    program.write_text(f"#!/bin/sh\necho $$ > {pid}.new; mv {pid}.new {pid}; exec sleep 60\n")
    program.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(program))

    async def at_once() -> None: ...

    async def group_of_node() -> int:
        running = asyncio.create_task(keep_running("a:7400", list, at_once, at_once))
        await until(lambda: pid.exists() or running.done())
        assert not running.done(), running.exception()
        group = os.getpgid(int(pid.read_text()))
        running.cancel()
        await asyncio.wait([running])
        return group

    with asyncio.Runner(loop_factory=new_loop) as runner:
        assert runner.run(group_of_node()) != os.getpgrp()
