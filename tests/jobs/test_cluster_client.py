"""The context of a run, and the requests of the run to its cluster."""

from __future__ import annotations

import asyncio

from peercron.jobs.cluster_client import ClusterClient, context_from
from tests.local_server import serving

#: The environment variables of an attempt.
ENVIRON = {
    "PEERCRON_JOB": "default/x",
    "PEERCRON_RUN_ID": "u/1",
    "PEERCRON_SLOT": "2026-12-01T10:00:00Z",
    "PEERCRON_ATTEMPT": "1",
    "PEERCRON_FENCING_TOKEN": "7",
    "PEERCRON_NODE": "a",
    "PEERCRON_TOKEN": "x",
    "PEERCRON_URL": "http://127.0.0.1:1",
}


def test_a_run_knows_whether_its_item_is_too_long() -> None:
    work = {"deadline_ms": 0, "params": [], "checkpoint": ""}
    for variables, item, too_long in (
        ({}, None, False),
        ({"PEERCRON_ITEM_ID": "3", "PEERCRON_ITEM": "null"}, None, False),
        ({"PEERCRON_ITEM_ID": "3", "PEERCRON_ITEM_BASE64": "eA=="}, b"x", False),
        ({"PEERCRON_ITEM_ID": "3"}, None, True),
    ):
        facts = context_from(ENVIRON | variables, work, ClusterClient(ENVIRON, "")).facts
        assert (facts.item, facts.item_too_long) == (item, too_long)


async def test_a_checkpoint_is_sent_again_if_the_connection_ends_within_the_response() -> None:
    head = b"HTTP/1.1 200 OK\r\nPeercron-Index: 1\r\nContent-Length: 2\r\n\r\n"
    responses = [head + b"{", head + b"{}"]

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b'"data":1}')
        writer.write(responses.pop(0))

    async with serving(answer) as address:
        await ClusterClient(ENVIRON | {"PEERCRON_URL": f"http://{address}"}, "").checkpoint("1")
    assert responses == []
