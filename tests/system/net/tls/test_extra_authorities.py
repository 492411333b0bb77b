"""Jobs, alerts, members and clients trust the same certificates as curl, whatever the defaults of Python are."""

from __future__ import annotations

import asyncio
import shutil
import ssl
import subprocess
from pathlib import Path

import pytest
from aiohttp import ClientSession

from peercron.alerts.senders import send
from peercron.alerts.watchers import request_url
from peercron.client import blocking_connection, connection
from peercron.core.model.alerts import Channel, ChannelKind
from peercron.core.model.health_checks import UrlProbe
from peercron.core.model.runs import AttemptState
from peercron.execution.probes.single_probe import Prober
from peercron.system.net.tls.certificate_files import CertificateFiles
from tests.alerts import conftest, test_mail
from tests.execution.conftest import Harness
from tests.execution.http_calls import test_http_and_tcp_attempts as attempts
from tests.execution.http_calls.test_http_and_tcp_attempts import get, serve
from tests.worker.test_websockets import echo, serving

node, outbox, mail_server = attempts.node, conftest.outbox, test_mail.serve  # fixtures

pytestmark = [
    pytest.mark.processes,
    pytest.mark.skipif(not (shutil.which("curl") and shutil.which("openssl")), reason="needs curl and openssl"),
]

CERTIFICATES = """
new() { n=$1; shift; openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$n -keyout $n.key "$@"; }
sign() { new $1 | openssl x509 -req -CA $2.pem -CAkey $2.key -set_serial 1 -extfile $3 -out $1.pem; }
echo subjectAltName=IP:127.0.0.1 > right; echo subjectAltName=IP:127.0.0.9 > wrong; echo basicConstraints=CA:TRUE > ca
new root -x509 -out root.pem; new stranger -x509 -out stranger.pem
new own -x509 -addext subjectAltName=IP:127.0.0.1 -out own.pem
sign middle root ca; sign leaf root right; sign lower middle right; sign other root wrong
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    made = tmp_path_factory.mktemp("certificates")
    subprocess.run(["sh", "-ec", CERTIFICATES], cwd=made, check=True, capture_output=True)
    return made


@pytest.fixture(params=[ssl.VERIFY_DEFAULT, ssl.VERIFY_X509_STRICT], ids=["own defaults", "strict as 3.13"])
def authorities(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, folder: Path, tmp_path: Path) -> Path:
    """Set the defaults of Python. Returns a copy of the certificates, for which no context is cached."""
    create = ssl.create_default_context

    def with_flags(*arguments, **keywords) -> ssl.SSLContext:
        context = create(*arguments, **keywords)
        context.verify_flags |= request.param
        return context

    monkeypatch.setattr(ssl, "create_default_context", with_flags)
    return shutil.copytree(folder, tmp_path / "copy", copy_function=shutil.copy)


@pytest.mark.parametrize("of_host", [False, True], ids=["http.ca", "of the host"])
@pytest.mark.parametrize(
    ("shown", "trusted", "is_accepted"),
    [
        ("leaf", "root", True),
        ("own", "own", True),
        ("lower", "middle", True),
        ("leaf", "leaf", True),
        ("leaf", "stranger", False),
        ("other", "root", False),
    ],
)
async def test_a_job_accepts_what_curl_accepts(
    node: Harness,
    authorities: Path,
    monkeypatch: pytest.MonkeyPatch,
    shown: str,
    trusted: str,
    *,
    is_accepted: bool,
    of_host: bool,
) -> None:
    context, file = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), str(authorities / f"{trusted}.pem")
    context.load_cert_chain(authorities / f"{shown}.pem", authorities / f"{shown}.key")
    if of_host:
        monkeypatch.setenv("SSL_CERT_FILE", file)
    async for server in serve(context):
        command = ["curl", "-q", "--noproxy", "*", "--cacert", file, server.url]
        curl = await asyncio.to_thread(subprocess.run, command, capture_output=True, check=False)
        result = await node.run(get(server.url, ca="" if of_host else file))
    assert (curl.returncode == 0, result.outcome is AttemptState.SUCCEEDED) == (is_accepted, is_accepted), result.reason
    assert ("http.ca" in result.reason) == (trusted == "stranger")


async def test_probes_and_watchers_trust_the_authorities_of_the_host_as_jobs_do(authorities, monkeypatch):
    context, prober = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), Prober()
    context.load_cert_chain(authorities / "leaf.pem", authorities / "leaf.key")
    monkeypatch.setenv("SSL_CERT_FILE", str(authorities / "root.pem"))
    async for server in serve(context):
        result = await prober.look(UrlProbe(server.url), "", 30)
        await prober.close()
        async with ClientSession() as session:
            await request_url(session, server.url)
    assert result.well, result.detail


@pytest.fixture
def shown(authorities: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authorities / "leaf.pem", authorities / "leaf.key")
    return context


@pytest.fixture(params=["own file", "of the host"])
def ca_file(request: pytest.FixtureRequest, authorities: Path, monkeypatch: pytest.MonkeyPatch) -> Path | None:
    if request.param == "own file":
        return authorities / "root.pem"
    monkeypatch.setenv("SSL_CERT_FILE", str(authorities / "root.pem"))
    return None


@pytest.mark.filterwarnings("ignore:Requiring AUTH", "ignore:Session.login_data")
@pytest.mark.parametrize("scheme", ["smtp", "smtps"])
def test_a_mail_server_may_have_a_plain_authority(authorities, shown, mail_server, monkeypatch, scheme):
    monkeypatch.setenv("SSL_CERT_FILE", str(authorities / "root.pem"))
    tls = {"tls_context": shown} if scheme == "smtp" else {"ssl_context": shown, "auth_require_tls": False}
    settings = test_mail.settings(test_mail.url(scheme, mail_server(**tls)))
    assert test_mail.send_mail(settings, ["a@x.test"], test_mail.MESSAGE).text == "250 queued"


async def test_a_webhook_may_have_a_plain_authority(authorities, shown, outbox, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(authorities / "root.pem"))
    async for server in serve(shown):
        await send(outbox, Channel(ChannelKind.WEBHOOK, server.url), test_mail.MESSAGE)


@pytest.mark.parametrize(("name", "is_accepted"), [("leaf", True), ("other", False), ("own", False)])
def test_members_may_have_a_plain_authority(authorities, ca_file, name, is_accepted):
    files = CertificateFiles(authorities / f"{name}.pem", authorities / f"{name}.key", ca_file, ("127.0.0.1",))
    refusal = files.load(is_first=True).refusal
    assert (not refusal) == is_accepted, refusal


async def test_workers_and_clients_accept_a_plain_authority(shown, ca_file, tmp_path):
    async with serving(tmp_path, echo, shown, cacert=ca_file) as (connector, address):
        (await connector.connect(f"https://{address}")).close()
        url, file = f"https://{address}", str(ca_file) if ca_file else None
        link = await asyncio.to_thread(blocking_connection.Connection([url], ca_file=file)._connect, url, "", 5)
        link.close()
        client = connection.AsyncConnection([url], ca_file=file)
        try:
            (await client._http_session().get(url)).close()
        finally:
            await client.close()
