"""Under `--tls auto`, the browser's exception outlasts a restart of the node, and the page says when it has ended."""

import asyncio
import base64
import hashlib
import signal
import ssl

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.dashboard.browser import browser
from tests.dashboard.steps import IN_A_BROWSER, go, load_all_views
from tests.e2e.auto_tls_cluster import new_secret
from tests.e2e.processes import STOP_S, Cluster, Node, wait_for

pytestmark = IN_A_BROWSER

IS_LIVE = "document.querySelector('#alarms')?.innerText === '' && document.body.innerText.includes('Live')"


def start(node: Node) -> None:
    before = node.log_text().count("session_opened") if node.log.exists() else 0
    node.spawn()
    wait_for(lambda: node.log_text().count("session_opened") > before, "the node to start")


def stop(node: Node) -> None:
    node.signal(signal.SIGTERM)
    assert node.process.wait(STOP_S) == 0


def exception_for(node: Node) -> str:
    """Return the flag with which Chromium accepts a node's present key. Its headless shell has no dialog for that."""
    certificate = x509.load_pem_x509_certificate(ssl.get_server_certificate((node.host, node.http_port)).encode())
    key = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return f"--ignore-certificate-errors-spki-list={base64.b64encode(hashlib.sha256(key).digest()).decode()}"


@pytest.fixture
def node(tmp_path):
    secret = new_secret(tmp_path / "secret")
    cluster = Cluster(tmp_path, size=1, flags=("--tls", "auto", "--secret-file", str(secret)))
    try:
        start(cluster.nodes[0])
        yield cluster.nodes[0]
    finally:
        cluster.close()


async def test_the_page_comes_back_after_a_restart_and_offers_a_reload_for_a_new_certificate(node):
    async with browser(exception_for(node)) as page:
        await page.resize(1280, 800)
        await page.open(f"https://{node.host}:{node.http_port}/")
        await page.wait(IS_LIVE)
        await load_all_views(page)  # the page is live before its scripts have come, and a stop would cut them off

        await asyncio.to_thread(stop, node)
        await page.says("#alarms", "Changes are switched off")
        await asyncio.to_thread(start, node)
        await page.wait(IS_LIVE)

        await asyncio.to_thread(stop, node)
        node.command += ["--tls-name", "cron.test"]
        await asyncio.to_thread(start, node)
        assert await page.look("fetch('./readyz').then(() => 'accepted', () => 'refused')") == "refused"
        await page.says("#alarms", f"The browser cannot connect to {node.name}.")
        await page.says("#alarms", "reload the page, and accept the certificate")
        assert await page.text("#alarms button") == "Reload"
        assert "does not answer" not in await page.text()

        await page.tell("Security.setIgnoreCertificateErrors", ignore=True)  # the user accepts the new one
        await page.wait(IS_LIVE)
        await go(page, "#/new", "New job")
        await page.fill("[name=name]", "report")
        await asyncio.to_thread(stop, node)
        await page.says("#alarms", "accept the certificate in a new tab, so that your changes stay")
        assert await page.text("#alarms a[target=_blank]") == "New tab"
        assert page.wrong == []
