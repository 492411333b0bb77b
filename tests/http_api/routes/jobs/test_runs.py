"""Routes of runs, and their output from any node."""

from __future__ import annotations

import asyncio
import socket
from pathlib import Path
from urllib.parse import quote

import aiohttp
import pytest

from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.commands.runs import AttemptFinished, CancelRun
from peercron.core.limits import CHECKPOINT_BYTES_MAX, OUTPUT_TAIL_BYTES_MAX
from peercron.core.model.runs import AttemptState
from peercron.errors import Refused
from peercron.execution.outputs import checksums
from peercron.execution.outputs.output import text_tail
from peercron.formats.api.credentials import run_credential
from peercron.formats.outputs.pieces import Piece
from peercron.http_api.interfaces import PEERS
from tests.client.refused_addresses import REFUSING
from tests.core.builders import run_row
from tests.http_api.conftest import NOW_MS, Answer, Site, StartSite


def output(site: Site, token: int, text: bytes) -> Path:
    path = site.node.folder / f"{token}.log"
    path.write_bytes(text)
    return path


def url_of(run_id: str, rest: str = "") -> str:
    return f"/v1/runs/{run_id.replace('/', '%2F')}{rest}"


async def test_the_slash_in_a_run_id_may_be_escaped(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    assert (await site.get(f"/v1/runs/{run['id']}")).json["id"] == run["id"]
    read = (await site.get(url_of(run["id"]))).json
    wanted = {"id", "job", "slot", "scheduled_for", "state", "attempts", "output_tail"}
    assert wanted <= read.keys()
    wanted = {"n", "node", "token", "state", "started_at", "finished_at", "exit_code"}
    assert wanted <= read["attempts"][0].keys()
    assert read["attempts"][0]["node"] == "n1"


async def test_an_unknown_run_is_not_found(site: Site) -> None:
    for path in ("/v1/runs/x%2Fm1", "/v1/runs/x", "/v1/runs/x%2Fm1/log"):
        answer = await site.get(path)
        assert (answer.status, answer.json["code"]) == (404, "not_found")
    assert (await site.ask("POST", "/v1/runs/x%2Fm1:cancel")).status == 404


async def test_runs_can_be_filtered(site: Site) -> None:
    for name in ("a", "b"):
        await site.put_job(name, overlap="allow")
    ids = [(await site.run_job(name))["id"] for name in ("a", "b", "b")]
    await site.node.finish_attempt(ids[1])
    listed = (await site.get("/v1/runs")).json["runs"]
    assert {run["id"] for run in listed} == set(ids)
    assert [run["id"] for run in (await site.get("/v1/runs?state=succeeded")).json["runs"]] == [ids[1]]
    assert [run["id"] for run in (await site.get("/v1/runs?job=b&limit=1")).json["runs"]] == [ids[2]]
    wrong = await site.get("/v1/runs?state=runing")
    assert (wrong.status, wrong.json["errors"][0]["path"]) == (400, "query.state")
    assert "did you mean running?" in wrong.json["detail"]


async def test_a_run_can_be_cancelled(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    answer = await site.ask("POST", url_of(run["id"], ":cancel"))
    assert (answer.status, answer.json["cancel_requested"]) == (202, True)
    await site.node.finish_attempt(run["id"])
    again = await site.ask("POST", f"/v1/runs/{run['id']}:cancel")
    assert (again.status, again.json["code"]) == (409, "conflict")


async def test_a_retry_is_a_new_run_for_the_same_slot(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    early = await site.ask("POST", url_of(run["id"], ":retry"))
    assert (early.status, early.json["code"]) == (409, "conflict")
    await site.node.finish_attempt(run["id"])
    answer = await site.ask("POST", url_of(run["id"], ":retry"))
    assert (answer.status, answer.json["slot"], answer.json["manual"]) == (202, run["slot"], True)
    assert answer.json["id"] != run["id"]
    assert answer.json["cause"] == f"repeats run {run['id']}"
    assert (await site.ask("POST", "/v1/runs/x%2Fm1:retry")).status == 404


async def test_the_run_of_a_queue_item_is_not_retried_without_its_item(site: Site) -> None:
    await site.ask("PUT", "/v1/jobs/hello", {"queue": "mail", "shell": "true"})
    await site.node.do(PutItem("default", "mail", b"1"))
    await site.node.do(TakeItem(site.node.state.job_uids["default/hello"]))
    (run_id,) = site.node.state.runs
    await site.node.do(CancelRun(run_id))
    if run_id in site.node.state.runs:
        await site.node.finish_attempt(run_id, exit_code=1)
    answer = await site.ask("POST", url_of(run_id, ":retry"))
    assert (answer.status, site.node.state.runs) == (409, {})
    assert answer.json["detail"].endswith("peercron queue replay mail")
    by_hand = await site.run_job()
    await site.node.finish_attempt(by_hand["id"], exit_code=1)
    assert (await site.ask("POST", url_of(by_hand["id"], ":retry"))).status == 202


async def test_the_output_of_a_local_run_is_read_from_its_file(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    output(site, run["attempts"][0]["token"], b"one\ntwo\n\xff")
    answer = await site.get(url_of(run["id"], "/log"))
    assert (answer.status, answer.body, answer.headers["Peercron-Log"]) == (200, b"one\ntwo\n\xff", "file")
    assert answer.headers["Content-Type"].startswith("text/plain")
    assert (await site.get(url_of(run["id"], "/log?offset=4"))).body == b"two\n\xff"
    assert (await site.get(url_of(run["id"], "/log?attempt=2"))).status == 404


async def test_the_response_to_head_has_no_output(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    output(site, run["attempts"][0]["token"], b"one\ntwo\n")
    host = site.url.removeprefix("http://")
    reader, writer = await asyncio.open_connection(*host.split(":"))
    path = url_of(run["id"], "/log")
    writer.write(f"HEAD {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
    head, _, body = (await reader.read()).partition(b"\r\n\r\n")
    writer.close()
    assert (head.partition(b"\r\n")[0], body) == (b"HTTP/1.1 200 OK", b"")


async def test_without_the_file_only_the_end_of_the_output_is_returned(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    await site.node.finish_attempt(run["id"], "the end")
    answer = await site.get(url_of(run["id"], "/log"))
    assert (answer.text, answer.headers["Peercron-Log"]) == ("the end", "tail")


async def test_output_can_be_followed_to_the_end_of_the_attempt(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    token = await site.node.start_attempt(run["id"])
    path = output(site, token, b"one\n")
    async with site.session.get(f"{site.url}{url_of(run['id'], '/log')}?follow=1") as answer:
        assert await answer.content.readline() == b"one\n"
        with path.open("ab") as file:
            file.write(b"two\n")
        assert await answer.content.readline() == b"two\n"
        with path.open("ab") as file:
            file.write(b"last\n")
        await site.node.finish_attempt(run["id"])
        assert await answer.content.read() == b"last\n"


async def test_following_waits_for_the_first_attempt(site: Site) -> None:
    await site.put_job(overlap="queue_all")
    first, second = await site.run_job(), await site.run_job()
    assert (second["state"], second["attempts"]) == ("queued", [])
    assert (await site.get(url_of(second["id"], "/log"))).body == b""
    reading = asyncio.create_task(site.get(url_of(second["id"], "/log?follow=1")))
    await site.node.finish_attempt(first["id"])
    output(site, run_row(site.node.state, second["id"]).attempts[0].token, b"hi\n")
    await site.node.finish_attempt(second["id"])
    assert (await reading).body in (b"hi\n", b"")


async def test_output_is_fetched_from_the_node_that_has_it(start_site: StartSite) -> None:
    one, two = await start_site("n1"), await start_site("n2")
    await one.put_job(nodes=["n2"])
    run = await one.run_job()
    assert run["attempts"][0]["node"] == "n2"
    path = output(two, run["attempts"][0]["token"], b"from two\n")
    answer = await one.get(url_of(run["id"], "/log"))
    assert (answer.text, answer.headers["Peercron-Log"]) == ("from two\n", "file")
    async with one.session.get(f"{one.url}{url_of(run['id'], '/log')}?follow=1") as following:
        assert await following.content.readline() == b"from two\n"
        path.write_bytes(b"from two\nmore\n")
        assert await following.content.readline() == b"more\n"
        await one.node.finish_attempt(run["id"])
        assert await following.content.read() == b""


async def test_a_forwarded_request_is_not_forwarded_again(start_site: StartSite) -> None:
    one, _ = await start_site("n1"), await start_site("n2")
    await one.put_job(nodes=["n2"])
    run = await one.run_job()
    answer = await one.get(url_of(run["id"], "/log"), headers={"Peercron-Forwarded": "n3"})
    assert (answer.status, answer.headers["Peercron-Log"]) == (200, "tail")


async def test_the_end_of_the_output_is_shown_if_its_node_is_unreachable(start_site: StartSite) -> None:
    one, two = await start_site("n1"), await start_site("n2")
    await one.put_job(nodes=["n2"])
    run = await one.run_job()
    await one.node.finish_attempt(run["id"], "tail of it")
    member = one.node.state.members["id-n2"]
    # Change the HTTP address of n2 to a port where nothing listens.
    object.__setattr__(member.info, "http", REFUSING)
    assert two.node.settings.name == "n2"
    assert (await one.get(url_of(run["id"], "/log"))).text == "tail of it"


async def test_missing_output_is_marked_with_its_size_and_the_reason(start_site: StartSite) -> None:
    one, two = await start_site("n1"), await start_site("n2")
    await one.put_job("here", nodes=["n1"])
    await one.put_job("there", nodes=["n2"])
    here, there = await one.run_job("here"), await one.run_job("there")
    await one.node.finish_attempt(here["id"], text_tail(b"x" * 5_000 + b"the end"))
    # Release 0.2.0 cuts the output to this length, and does not say that something is missing.
    await one.node.finish_attempt(there["id"], "y" * OUTPUT_TAIL_BYTES_MAX)
    first, _, rest = (await one.get(url_of(here["id"], "/log"))).text.partition("\n")
    assert first == "... 3,005 bytes before this are missing: node n1 has kept only the end of the output ..."
    assert rest == "x" * 1_995 + "the end"
    object.__setattr__(one.node.state.members["id-n2"].info, "http", REFUSING)
    first, _, rest = (await one.get(url_of(there["id"], "/log"))).text.partition("\n")
    assert first == "... the output before this is missing: node n2, which ran the attempt, does not answer ..."
    assert rest == "y" * OUTPUT_TAIL_BYTES_MAX
    assert two.node.settings.name == "n2"


async def test_a_lost_attempt_names_the_node_that_has_its_output(start_site: StartSite) -> None:
    one, _ = await start_site("n1"), await start_site("n2")
    await one.put_job(nodes=["n2"])
    run = await one.run_job()
    object.__setattr__(one.node.state.members["id-n2"].info, "http", REFUSING)
    token = run["attempts"][0]["token"]
    await one.node.do(AttemptFinished(run["id"], token, AttemptState.LOST, NOW_MS))
    answer = await one.get(url_of(run["id"], "/log?attempt=1"))
    assert answer.text == "... the output is missing: node n2, which ran the attempt, does not answer ...\n"


async def test_the_end_of_followed_output_is_shown_if_its_node_is_unreachable(start_site: StartSite) -> None:
    one, _ = await start_site("n1"), await start_site("n2")
    await one.put_job(nodes=["n2"])
    run = await one.run_job()
    object.__setattr__(one.node.state.members["id-n2"].info, "http", REFUSING)
    async with one.session.get(f"{one.url}{url_of(run['id'], '/log')}?follow=1") as following:
        await one.node.finish_attempt(run["id"], "tail of it")
        assert await following.text() == "tail of it"


async def test_a_node_notices_that_the_node_with_the_output_is_gone(site: Site) -> None:
    """A host that has lost its power does not close its connections, so the kernel must probe them."""
    async with site.app[PEERS].get(f"{site.url}/v1/events") as response:
        assert response.connection is not None
        assert response.connection.transport is not None
        peer = response.connection.transport.get_extra_info("socket")
        assert peer.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE) == 1


async def test_an_interrupted_log_is_not_forwarded_as_complete(start_site: StartSite) -> None:
    async def die(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n")
        await writer.drain()
        writer.close()

    one, _ = await start_site("n1"), await start_site("n2")
    async with await asyncio.start_server(die, "127.0.0.1", 0) as dying:
        address = "127.0.0.1:{1}".format(*dying.sockets[0].getsockname())
        object.__setattr__(one.node.state.members["id-n2"].info, "http", address)
        await one.put_job(nodes=["n2"])
        run = await one.run_job()
        with pytest.raises(aiohttp.ClientPayloadError):
            await one.get(url_of(run["id"], "/log"))
    assert (await one.get("/livez")).status == 200


async def test_an_output_that_is_removed_while_it_is_sent_is_not_complete(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await site.put_job()
    run = await site.run_job()
    first = output(site, run["attempts"][0]["token"], bytes(1 << 20))
    (second := first.with_name(f"{first.name}.1")).write_bytes(b"more")
    end_of = checksums.end_of

    def measure_and_remove(path: Path, piece: Piece) -> int:
        end = end_of(path, piece)
        first.unlink()
        second.unlink()
        return end

    monkeypatch.setattr(checksums, "end_of", measure_and_remove)
    with pytest.raises(aiohttp.ClientPayloadError):
        await site.get(url_of(run["id"], "/log"))


async def test_a_run_is_not_called_unknown_while_the_history_cannot_be_read(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(_: object) -> None:
        raise Refused("not_ready", "the history file cannot be read")

    monkeypatch.setattr(site.node.history, "ask", fail)
    for path in ("", "/log"):
        answer = await site.get(url_of("1f/1766019600000", path))
        assert (answer.status, answer.json["code"]) == (409, "not_ready")


@pytest.mark.parametrize("query", ["attempt=x", "follow=maybe", "offset=-1", "fllow=1"])
async def test_the_error_names_an_invalid_parameter(site: Site, query: str) -> None:
    await site.put_job()
    run = await site.run_job()
    answer = await site.get(url_of(run["id"], f"/log?{query}"))
    assert (answer.status, answer.json["errors"][0]["path"]) == (400, f"query.{query.split('=')[0]}")


async def checkpoint(site: Site, run_id: str, token: int, data: object, secret: str | None = None) -> Answer:
    own = run_credential(site.node.credential_key, site.node.settings.cluster, run_id, token)
    secret = own if secret is None else secret
    headers = {"Authorization": f"Bearer {secret}"}
    return await site.ask("POST", url_of(run_id, ":checkpoint"), json={"token": token, "data": data}, headers=headers)


@pytest.mark.parametrize(
    ("params", "offset", "status"),
    [({"db": "prod"}, 0, 200), ({"db": "prod"}, 1, 403), ({"db": 1}, 0, 422), ({"a b": ""}, 0, 422), ([], 0, 422)],
)
async def test_an_attempt_reports_only_its_own_valid_defaults(site: Site, params, offset: int, status: int) -> None:
    await site.put_job()
    run = await site.run_job()
    token = run["attempts"][0]["token"]
    secret = run_credential(site.node.credential_key, site.node.settings.cluster, run["id"], token)
    body, headers = {"token": token + offset, "params": params}, {"Authorization": f"Bearer {secret}"}
    assert (await site.ask("POST", url_of(run["id"], ":defaults"), json=body, headers=headers)).status == status
    assert site.node.state.runs[run["id"]].signature_defaults == ((("db", "prod"),) if status == 200 else None)


async def test_an_attempt_saves_a_checkpoint(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    token = run["attempts"][0]["token"]
    assert (await checkpoint(site, run["id"], token, {"done": 3})).status == 200
    assert site.node.state.runs[run["id"]].checkpoint == b'{"done":3}'
    assert (await site.get(url_of(run["id"]))).json["checkpoint_bytes"] == 10


async def test_a_checkpoint_that_is_too_large_is_not_proposed(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    index = site.node.state.index
    answer = await checkpoint(site, run["id"], run["attempts"][0]["token"], "x" * CHECKPOINT_BYTES_MAX)
    assert (answer.status, answer.json["code"], site.node.state.index) == (413, "too_large", index)


async def test_a_process_can_only_save_checkpoints_of_its_own_attempt(site: Site) -> None:
    await site.put_job(overlap="allow")
    mine, other = await site.run_job(), await site.run_job()
    token = mine["attempts"][0]["token"]
    own = run_credential(site.node.credential_key, site.node.settings.cluster, mine["id"], token)
    for run_id, shown_token in (
        (other["id"], token),
        (mine["id"], token + 1),
        (other["id"], other["attempts"][0]["token"]),
    ):
        answer = await checkpoint(site, run_id, shown_token, 1, own)
        assert (answer.status, answer.json["code"]) == (403, "forbidden")
    assert (await site.ask("POST", url_of(mine["id"], ":checkpoint"), json={"token": token, "data": 1})).status == 401


async def test_an_ended_attempt_cannot_save_a_checkpoint(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    await site.node.finish_attempt(run["id"])
    answer = await checkpoint(site, run["id"], run["attempts"][0]["token"], 1)
    assert (answer.status, answer.json["code"]) == (409, "stale_token")


async def test_a_checkpoint_without_its_fields_is_refused(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    for body in ({"token": 1}, {"data": 1}, {"token": "1", "data": 1}, {"token": True, "data": 1}):
        assert (await site.ask("POST", url_of(run["id"], ":checkpoint"), json=body)).status == 422


async def test_runs_are_listed_in_pages(site: Site) -> None:
    await site.put_job(overlap="allow")
    ids = [(await site.run_job())["id"] for _ in range(5)]
    first = (await site.get("/v1/runs?limit=2")).json
    ids.append((await site.run_job())["id"])
    place = quote(first["next"])
    second = (await site.get(f"/v1/runs?limit=2&after={place}")).json
    third = (await site.get(f"/v1/runs?limit=2&after={quote(second['next'])}")).json
    assert [[run["id"] for run in page["runs"]] for page in (first, second, third)] == [
        ids[3:5][::-1],
        ids[1:3][::-1],
        ids[:1],
    ]
    assert "next" not in third
    for query in ("after=1", f"job=hello&after={place}"):
        assert (await site.get(f"/v1/runs?{query}")).status == 400
