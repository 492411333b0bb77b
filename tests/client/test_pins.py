"""A token with a pin goes only to a server whose certificate the authority with that pin has issued."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, suppress

import pytest

from peercron.cli.administration.authority import pin_for_secret
from peercron.cli.options import Options
from peercron.client import Client, Connection, own_cluster, pins
from peercron.client.application import Location
from peercron.client.connection import AsyncConnection, Finder
from peercron.errors import ConfigError, Unreachable
from peercron.formats.api.credentials import run_credential
from peercron.system.net.tls import pinned_authority
from peercron.system.net.tls.pinned_authority import ANSWER_BYTES_MAX, PATH, authorities_in
from peercron.system.redaction.credentials import without_run_tokens
from peercron.system.redaction.secret_forms import forms_of
from peercron.system.service_steps import change_setting, steps_of
from tests.client.recording_server import BARE, issued, serving, token_of
from tests.client.refused_addresses import REFUSING

pytestmark = pytest.mark.usefixtures("idle_time")

SENT = {f"Bearer {BARE}"}


@pytest.fixture(autouse=True)
def _forget_authorities(monkeypatch):
    monkeypatch.setattr(pins, "_known", {})


def of_command(addresses, token, ca_file, timeout_s) -> Connection:
    return Options(tuple(addresses), token=token, cacert=ca_file, timeout_s=timeout_s).connection()


async def blocking(addresses, token, ca_file=None, timeout_s=5.0):
    await asyncio.to_thread(of_command(addresses, token, ca_file, timeout_s).request, "GET", "/v1/status")


async def blocking_stream(addresses, token, ca_file=None, timeout_s=5.0):
    await asyncio.to_thread(lambda: list(of_command(addresses, token, ca_file, timeout_s).stream("/v1/events")))


async def awaited(addresses, token, ca_file=None, timeout_s=5.0):
    async with aclosing_connection(addresses, token, ca_file, timeout_s) as connection:
        await connection.request("GET", "/v1/status")


async def awaited_stream(addresses, token, ca_file=None, timeout_s=5.0):
    async with (
        aclosing_connection(addresses, token, ca_file, timeout_s) as connection,
        aclosing(connection.stream_lines("/v1/events", {})) as lines,
    ):
        await anext(lines)


def aclosing_connection(addresses, token, ca_file=None, timeout_s=5.0):
    connection = AsyncConnection(addresses, token=token, ca_file=ca_file, timeout_s=timeout_s)
    connection.aclose = connection.close
    return aclosing(connection)


each_way = pytest.mark.parametrize("ask", [blocking, blocking_stream, awaited, awaited_stream])


def time_to_fail_s(ask) -> float:
    """An awaited request tries until its idle time is over. A blocking one has real timeouts, and fails at once."""
    return 0.5 if ask in (awaited, awaited_stream) else 30


async def refusal(ask, server, token=None, addresses=None) -> str:
    with pytest.raises(Unreachable) as caught:
        await ask(addresses or [server.address], token or token_of("a"), timeout_s=time_to_fail_s(ask))
    assert not server.credentials
    return str(caught.value)


@each_way
async def test_the_authority_is_fetched_once_and_without_the_token(ask):
    async with serving(issued("a")) as server:
        for _ in range(2):
            await ask([server.address], token_of("a"))
    assert [header for path, header in server.requests if path == PATH] == [""]
    assert server.credentials == SENT


@each_way
@pytest.mark.parametrize("secrets", ["ab", "ba"])
async def test_the_old_pin_works_while_the_secret_is_changed(ask, secrets):
    async with serving(issued(*secrets)) as server:
        await ask([server.url], token_of("a"))


@each_way
async def test_another_authority_gets_no_token(ask):
    async with serving(issued("b")) as server:
        message = await refusal(ask, server, addresses=[server.address, REFUSING])
    assert "another cluster" in message
    assert "peercron authority --pin" in message
    assert "--cluster NAME" in message


@each_way
async def test_only_the_certificate_with_the_pin_is_trusted(ask):
    async with serving(issued("b")) as server:
        server.authorities += issued("a").authorities
        assert "has not issued it" in await refusal(ask, server)


@each_way
async def test_an_address_with_a_wrong_pin_is_skipped(ask):
    async with serving(issued("b")) as wrong, serving(issued("a")) as right:
        await ask([wrong.address, right.address], token_of("a"))
    assert (wrong.credentials, right.credentials) == (set(), SENT)


@each_way
async def test_a_known_server_that_has_changed_its_secret_gets_no_token(ask):
    async with serving(issued("a")) as server:
        await ask([server.address], token_of("a"))
        server.use(issued("b"))
        server.requests.clear()
        assert "secret of the nodes was changed" in await refusal(ask, server)


@each_way
async def test_there_is_no_way_back_to_plain_http(ask):
    async with serving(None) as server:
        assert "does not use TLS" in await refusal(ask, server)
        with pytest.raises(ConfigError, match="write https://"):
            await ask([f"http://{server.address}"], token_of("a"))
        with pytest.raises(ConfigError, match="write https://"):
            Connection([f"http://{server.address}"], token=token_of("a")).request("GET", "/v1/status")
    assert not server.requests


@each_way
async def test_cacert_wins_and_is_the_remedy_for_own_certificates(ask, tmp_path):
    (ca := tmp_path / "ca.pem").write_text(issued("b").authorities)
    async with serving(issued("b")) as server:
        server.authorities = ""
        assert "give --cacert" in await refusal(ask, server)
    async with serving(issued("b")) as server:  # the first one may still get a request that the client has given up
        await ask([server.address], token_of("a"), str(ca))
    assert PATH not in dict(server.requests)


@pytest.mark.parametrize("ask", [blocking, awaited])
async def test_a_wrong_name_has_the_step_that_adds_it(ask):
    async with serving(issued("a"), "127.0.0.2") as server:
        with pytest.raises(Unreachable) as caught:
            await ask([server.address], token_of("a"), timeout_s=time_to_fail_s(ask))
    assert steps_of(caught.value) == (change_setting("--tls-name").of("member"),)


@pytest.mark.parametrize("ask", [blocking, awaited])
async def test_a_wrong_name_a_wrong_clock_and_a_missing_pin_have_their_remedies(ask):
    async with serving(issued("a"), "127.0.0.2") as server:
        assert "--tls-name" in await refusal(ask, server)
    for days_ahead in (32, -100):
        async with serving(issued("a", days_ahead=days_ahead)) as server:
            assert "correct its clock" in await refusal(ask, server)
    async with serving(issued("a")) as server:
        assert "must end with the pin" in await refusal(ask, server, BARE, [server.url])


@pytest.mark.parametrize("ask", [blocking, awaited])
async def test_a_cut_or_mangled_pin_is_refused_before_anything_is_sent(ask):
    whole = token_of("a")
    cut = [whole[:length] for length in range(len(BARE) + 1, len(whole))]
    for token in (*cut, whole + "x", whole[:-1] + "+", whole.replace(".", " "), whole + whole[len(BARE) :]):
        with pytest.raises(ConfigError, match="copy the whole token"):
            await ask([REFUSING], token)


@pytest.mark.parametrize("ask", [blocking, awaited])
@pytest.mark.parametrize(("piece", "words"), [(b"x" * 4096, "no node with --tls auto"), (b"x", "timed out")])
async def test_an_endless_answer_ends_by_its_size_or_its_time(ask, piece, words):
    async def talk(_, writer):
        with suppress(OSError):
            for _ in range(ANSWER_BYTES_MAX):
                writer.write(piece)
                await writer.drain()
                await asyncio.sleep(0.01)
        writer.transport.abort()

    timeout_s = 0.5 if words == "timed out" else time_to_fail_s(ask)
    async with await asyncio.start_server(
        talk, "127.0.0.1", 0, ssl=issued("a").load(is_first=True).http_server
    ) as server:
        with pytest.raises(Unreachable, match=words):
            await ask([f"127.0.0.1:{server.sockets[0].getsockname()[1]}"], token_of("a"), timeout_s=timeout_s)


async def test_a_burst_fetches_once_and_the_shared_websocket_has_the_pin_too():
    async with serving(issued("a")) as server, aclosing_connection([server.address], token_of("a")) as connection:
        await asyncio.gather(*(connection.request("GET", "/v1/status") for _ in range(10)))
        await (await connection._open_socket(server.url)).close()
    assert [path for path, _ in server.requests].count(PATH) == 1


async def test_a_stream_follows_no_redirect():
    async with serving(issued("a")) as server, aclosing_connection([server.address], token_of("a")) as connection:
        with pytest.raises(Unreachable, match="307"):
            await anext(connection.stream_lines("/moved", {}))


async def test_the_default_address_means_https(monkeypatch):
    for name in ("PEERCRON_ADDR", "PEERCRON_URL", "PEERCRON_CACERT"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("PEERCRON_TOKEN", token_of("a"))
    async with serving(issued("a")) as server:
        monkeypatch.setattr("peercron.client.application.locate", lambda: Location((f"http://{server.address}",)))
        async with Client() as client:
            await client._connection.request("GET", "/v1/status")
        await asyncio.to_thread(own_cluster.request, "GET", "/v1/status")
    assert server.credentials == SENT


async def test_the_record_of_an_application_has_the_pin_for_a_client_without_a_token():
    async with serving(issued("a")) as server:
        location = Location((server.url,), pin=issued("a").pin)
        connection = AsyncConnection([REFUSING], finder=Finder(lambda: location, may_be_root=False))
        await connection.request("GET", "/v1/status")
        await connection.close()
        await asyncio.to_thread(own_cluster.connect(location, 5.0).request, "GET", "/v1/status")
    assert not server.credentials


@pytest.mark.parametrize(
    ("kind", "scheme", "is_pinned"),
    [
        ("auto", "", True),
        ("auto", "https://", True),
        ("own", "https://", False),
        ("none", "", False),
        ("none", "http://", False),
    ],
)
async def test_a_root_credential_gets_a_pin_only_at_a_cluster_with_tls_auto(kind, scheme, is_pinned):
    async with serving(None if kind == "none" else issued("a")) as server:
        server.authorities = server.authorities if kind == "auto" else ""
        options = Options((scheme + REFUSING, scheme + server.address), token_file="lost")
        pin = await asyncio.to_thread(pin_for_secret, options, b"a" * 32, "peercron")
    assert (pin, server.credentials) == (issued("a").pin if is_pinned else "", set())


def test_the_output_of_a_job_hides_its_token_also_without_the_pin():
    assert BARE.encode() in forms_of(token_of("a")) & forms_of(f"Bearer {token_of('a')}")
    run_token = run_credential(b"a", "peercron", "7f/1", 42, pin=issued("a").pin)
    assert without_run_tokens(run_token) == f"pcr_run_***_42_7f/1.pin_{issued('a').pin}"


def test_unreadable_certificates_are_skipped():
    broken = "".join(f"-----BEGIN CERTIFICATE-----{text}-----END CERTIFICATE-----" for text in ("\nAAAA\n", "A"))
    assert authorities_in((broken + issued("a").authorities).encode()) == {issued("a").pin: issued("a").authorities}
    assert not pinned_authority.trusting_only(issued("a").authorities).get_ca_certs()[1:]
