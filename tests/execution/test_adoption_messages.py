"""Version 1 of the messages between a node and the guardian of an earlier start, as release 0.4.0 speaks it.

The next release must work with both sides of this dialogue. So do not change these messages; add another dialogue.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket

import pytest

from peercron.core.model.runs import AttemptState
from peercron.execution.guardian.folders import socket_address
from peercron.execution.leftover_processes import claim_guardian_lock
from tests.execution.conftest import Harness, is_dead
from tests.execution.guardian_client.test_old_guardians import Restarts
from tests.polling import until

pytestmark = pytest.mark.processes

KEY, RUN = "1-uid%2F1", ("uid/1", 1)
ATTEMPT = {"run_id": "uid/1", "token": 1, "attempt": 1, "job_key": "default/job", "slot_ms": 0}
ATTEMPT |= {"timeout_ms": 0, "kill_grace_ms": 10_000}
HOLDS = {"is": "holds", "key": KEY, "attempt": ATTEMPT, "lost_after_s": 60.0, "keep": False}
READY = {"is": "ready", "pid": 0, "version": 1}
ENDED = {
    "is": "ended",
    "key": KEY,
    "outcome": "cancelled",
    "exit_code": None,
    "reason": "enough",
    "output_tail": "before\n",
    "deadline_passed": False,
    "never_started": False,
    "result": "",
    "started_ms": 0,
    "finished_ms": 0,
    "cpu_ms": 0,
    "peak_bytes": 0,
}
#: The numbers that differ from run to run. The messages above have 0 for them.
VARYING = ("pid", "started_ms", "finished_ms", "cpu_ms", "peak_bytes")
PING, ALIVE = {"do": "ping"}, {"is": "alive"}
LEASE = {"do": "lease", "stop_at": 1e12, "kill_at": 2e12}
EXTEND = {"do": "extend", "key": KEY, "lost_after_s": 120.0}
STOP = {"do": "stop", "key": KEY, "reason": "enough"}
END_ALL = {"do": "end_all", "reason": "a copy"}
FORGET = {"do": "forget", "key": KEY}
CLOSE = {"do": "close", "reason": "the node was stopped", "grace_s": 0}


def say(writer, *messages) -> None:
    writer.writelines(json.dumps(message).encode() + b"\n" for message in messages)


async def hear(reader):
    while (message := json.loads(await asyncio.wait_for(reader.readline(), 20))) == PING:
        pass
    return message | {name: 0 for name in VARYING if isinstance(message.get(name), int)}


async def test_this_guardian_serves_a_node_that_speaks_version_1(tmp_path) -> None:
    node = Restarts(tmp_path)
    await node.start()
    await node.extended(script="echo before; echo $$ > a; exec sleep 20")
    await until(lambda: node.started)
    guardian = await node.die()
    await node.socket()
    with socket_address(node.data_dir) as address:
        reader, writer = await asyncio.open_unix_connection(address)
    assert [await hear(reader), await hear(reader)] == [HOLDS, READY]
    say(writer, LEASE, EXTEND, STOP)
    assert await hear(reader) == ENDED
    say(writer, END_ALL, PING)
    assert await hear(reader) == ALIVE
    say(writer, FORGET, CLOSE)
    await until(lambda: is_dead(guardian))
    writer.close()


async def test_this_node_adopts_from_a_guardian_that_speaks_version_1(tmp_path) -> None:
    node, connections = Harness(tmp_path), []
    node.data_dir.mkdir()
    lock = claim_guardian_lock(node.data_dir)

    def greet(reader, writer) -> None:
        say(writer, HOLDS, READY)
        connections.append((reader, writer))

    listener = socket.socket(socket.AF_UNIX)
    with socket_address(node.data_dir) as address:
        listener.bind(address)
    async with await asyncio.start_unix_server(greet, sock=listener):
        await node.supervisor.start()
        ((reader, writer),) = connections
        assert node.supervisor.held() == {RUN}
        node.supervisor.set_lease(1e12, 2e12)
        node.supervisor.extend(*RUN, 120.0)
        node.supervisor.stop(*RUN, "enough")
        assert [await hear(reader) for _ in range(3)] == [LEASE, EXTEND, STOP]
        say(writer, ALIVE, ENDED)
        result = await node.result(RUN)
        assert (result.outcome, result.output_tail) == (AttemptState.CANCELLED, "before\n")
        await node.supervisor.kill_all("a copy")
        node.supervisor.forget(*RUN)
        closing = asyncio.create_task(node.close())
        assert [await hear(reader) for _ in range(4)] == [END_ALL, FORGET, END_ALL | {"reason": CLOSE["reason"]}, CLOSE]
        os.close(lock)
        writer.close()
        await closing
