"""The context of a run, and the requests of the run to its cluster."""

from __future__ import annotations

import asyncio

import pytest

from peercron import RunContext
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


def test_a_run_has_its_item_and_does_not_start_without_input_that_an_older_node_has_left_out() -> None:
    def context(**variables: str) -> RunContext:
        work = {"deadline_ms": 0, "params": [], "checkpoint": ""}
        return context_from(ENVIRON | variables, work, ClusterClient(ENVIRON, ""))

    assert context().item is context(PEERCRON_ITEM_ID="3", PEERCRON_ITEM="null").item is None
    assert context(PEERCRON_ITEM_ID="3", PEERCRON_ITEM_BASE64="eA==").item == b"x"
    with pytest.raises(ValueError, match="the item is too long"):
        context(PEERCRON_ITEM_ID="3")
    with pytest.raises(ValueError, match="the result of an earlier step is missing"):
        context(PEERCRON_RESULTS_DROPPED='{"objects": {"a": "too long"}}')


async def test_a_checkpoint_is_sent_again_if_the_connection_ends_within_the_response() -> None:
    head = b"HTTP/1.1 200 OK\r\nPeercron-Index: 1\r\nContent-Length: 2\r\n\r\n"
    responses = [head + b"{", head + b"{}"]

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b'"data":1}')
        writer.write(responses.pop(0))

    async with serving(answer) as address:
        await ClusterClient(ENVIRON | {"PEERCRON_URL": f"http://{address}"}, "").checkpoint("1")
    assert responses == []
