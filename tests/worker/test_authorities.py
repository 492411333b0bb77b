"""Under --tls auto a worker trusts the pin of its token, and then follows the authorities that its voters name."""

from contextlib import asynccontextmanager

import pytest

from peercron.clock import SystemClock
from peercron.core.model.task_kinds import CommandTask
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.errors import ConfigError, DataDirError
from peercron.formats.wire.worker_messages import Spec
from peercron.system.config.worker_settings import AUTHORITIES_FILE, load_worker
from peercron.system.host.locked_directory import LockedDirectory
from peercron.worker.authorities import WorkerAuthorities
from peercron.worker.connections import ConnectFailed
from peercron.worker.received_assignments import ReceivedAssignments
from peercron.worker.websockets import WebSocketConnector
from peercron.worker.worker import Worker
from tests.client.recording_server import BARE, issued, serving, token_of

pytestmark = pytest.mark.usefixtures("idle_time")


def settings_in(folder, address, token):
    return load_worker({"addr": address, "name": "web", "data_dir": str(folder)}, {"PEERCRON_TOKEN": token})


@asynccontextmanager
async def started(folder, server, token):
    """Yield a function that connects once, as a new process of the worker does."""
    settings, directory, authorities = (
        settings_in(folder, server.address, token),
        LockedDirectory(folder),
        WorkerAuthorities(),
    )
    connector = WebSocketConnector(settings, authorities)

    async def connect():
        server.requests.clear()
        (await connector.connect(settings.addresses[0])).close()

    try:
        authorities.load(directory)
        yield connect
    finally:
        await connector.close()
        directory.close()


async def is_refused(connect, server, words):
    with pytest.raises(ConnectFailed, match=words) as caught:
        await connect()
    return caught.value.needs_operator and not server.credentials


async def test_a_worker_follows_a_change_of_the_secret_and_forgets_the_old_authority(tmp_path):
    async with serving(issued("a")) as server:
        async with started(tmp_path, server, token_of("a")) as connect:
            for secrets in ("a", "ab", "ba", "b"):
                server.use(issued(*secrets))
                await connect()
            assert server.credentials == {f"Bearer {BARE}"}
        for token in (token_of("a"), ""):
            async with started(tmp_path, server, token) as connect:
                server.use(issued("b"))
                await connect()
                server.use(issued("a"))
                assert await is_refused(connect, server, "no authority that this worker knows")


async def test_a_worker_that_has_missed_the_change_takes_the_new_pin_of_its_token(tmp_path):
    async with serving(issued("a")) as server:
        async with started(tmp_path, server, token_of("a")) as connect:
            await connect()
            server.use(issued("b"))
            assert await is_refused(connect, server, "end the worker's token with the new pin")
        async with started(tmp_path, server, token_of("b")) as connect:
            await connect()


async def test_a_worker_that_has_joined_is_not_stopped_by_a_wrong_pin(tmp_path):
    async with serving(issued("a")) as server:
        for token in (token_of("a"), token_of("b"), token_of("a")[:-1]):
            async with started(tmp_path, server, token) as connect:
                await connect()


async def test_learning_the_authorities_costs_no_further_handshake(tmp_path):
    async with serving(issued("a")) as server, started(tmp_path, server, token_of("a")) as connect:
        await connect()
        server.connections.clear()
        await connect()
        assert (len(server.requests), len(server.connections)) == (2, 1)


@pytest.mark.parametrize(
    ("secret", "named", "host", "words"),
    [
        ("b", "b", "127.0.0.1", "another cluster"),
        ("b", "ba", "127.0.0.1", "has not issued it"),
        ("b", "", "127.0.0.1", "give --cacert"),
        ("a", "a", "127.0.0.2", "--tls-name"),
        ("", "", "127.0.0.1", "does not use TLS"),
    ],
)
async def test_a_server_that_is_not_verified_gets_no_token_and_teaches_nothing(tmp_path, secret, named, host, words):
    async with serving(issued(secret) if secret else None, host) as server:
        server.authorities = "".join(issued(each).authorities for each in named)
        async with started(tmp_path, server, token_of("a")) as connect:
            assert await is_refused(connect, server, words)
    assert not (tmp_path / AUTHORITIES_FILE).exists()


@pytest.mark.parametrize(
    ("address", "cut", "words"), [("http://127.0.0.1:1", None, "write https://"), ("127.0.0.1:1", -1, "pin is damaged")]
)
def test_a_worker_does_not_start_with_plain_http_or_half_a_pin(tmp_path, address, cut, words):
    with pytest.raises(ConfigError, match=words):
        Worker(settings_in(tmp_path, address, token_of("a")[:cut]))


def test_a_damaged_file_is_named(tmp_path):
    (tmp_path / AUTHORITIES_FILE).write_text("nothing")
    with pytest.raises(DataDirError, match="has no certificate; delete the file"):
        Worker(settings_in(tmp_path, "127.0.0.1:1", token_of("a")))


@pytest.mark.parametrize(("keeps_pins", "expected"), [(True, token_of("a")), (False, BARE)], ids=["pin", "proxy"])
def test_a_run_gets_the_pin_only_if_its_worker_trusts_by_it(keeps_pins, expected):
    spec = AttemptSpec("1/m1", 7, 1, "default/a", 0, CommandTask(shell="true"), 0, 0, {"PEERCRON_TOKEN": token_of("a")})
    assignments = ReceivedAssignments(SystemClock())
    assignments.keeps_pins = keeps_pins
    assignments.add_spec(Spec(spec), ())
    assert assignments.spec(("1/m1", 7), held=False).env["PEERCRON_TOKEN"] == expected
