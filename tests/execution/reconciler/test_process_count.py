"""A node reports the number of its attached processes when it changes, and again in each new session."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from peercron.core.command_result import Done
from peercron.errors import OutcomeUnknown
from peercron.execution.attached.messages import Declare, Leaving
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.reconciler.process_count import keep_count_reported
from tests.manual_time_loop import run_in_manual_time


def test_the_log_gets_each_change_and_nothing_else():
    async def scenario():
        processes, node, reports = AttachedProcesses(), SimpleNamespace(session=1, fails=False), []

        async def submit(command, _timeout_s):
            reports.append((command.session, command.processes))
            if node.fails:
                node.fails = False
                raise OutcomeUnknown("no answer")
            return Done(1)

        def attach():
            process = processes.attach(1, lambda _: None)
            process.receive(Declare({"loaded_s": 0}, [], is_leaving=False))
            return process

        first = attach()
        task = asyncio.create_task(keep_count_reported(processes, "a", lambda: node.session, submit))
        await asyncio.sleep(5)
        attach()
        await asyncio.sleep(5)
        node.session = 2
        await asyncio.sleep(5)
        node.fails = True
        first.receive(Leaving())
        await asyncio.sleep(5)
        task.cancel()
        assert reports == [(1, 2), (2, 2), (2, 1), (2, 1)]

    run_in_manual_time(scenario())
