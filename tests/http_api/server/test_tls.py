"""HTTP over TLS, also between nodes."""

from __future__ import annotations

import asyncio
import logging
import re
import shutil
import ssl
import subprocess
from pathlib import Path

import pytest
import trustme

from peercron.client import Client
from peercron.client.request_encoding import authorization
from peercron.errors import ConfigError, Refused, Unreachable
from peercron.formats.api.credentials import root_credential, split_pin, with_pin
from peercron.jobs.cluster_client import ClusterClient
from peercron.system.net.tls.authority import Authority as DerivedAuthority
from peercron.system.net.tls.authority import pin_of
from peercron.system.service_steps import change_setting, steps_of
from tests.client.frame_connections import frames_to, requests_of
from tests.http_api.conftest import StartSite
from tests.system.net.tls.certificate_authority import Authority

SECRET = b"s" * 32


@pytest.fixture
def certificate(tmp_path: Path) -> dict[str, str]:
    authority = trustme.CA()
    issued = authority.issue_cert("127.0.0.1")
    issued.private_key_pem.write_to_path(tmp_path / "key.pem")
    for blob in issued.cert_chain_pems:
        blob.write_to_path(tmp_path / "cert.pem", append=True)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    return {f"tls_{part}": str(tmp_path / f"{part}.pem") for part in ("cert", "key", "ca")}


async def test_the_api_works_over_tls(start_site: StartSite, certificate: dict[str, str]) -> None:
    one, two = await start_site("n1", **certificate), await start_site("n2", **certificate)
    assert one.url.startswith("https://")
    trust = ssl.create_default_context(cafile=certificate["tls_ca"])
    async with one.session.put(f"{one.url}/v1/jobs/a", json={"shell": "true", "nodes": ["n2"]}, ssl=trust) as answer:
        assert answer.status == 201
    async with one.session.post(f"{one.url}/v1/jobs/a:run", ssl=trust) as answer:
        run = await answer.json()
    (two.node.folder / f"{run['attempts'][0]['token']}.log").write_text("over there")
    async with one.session.get(f"{one.url}/v1/runs/{run['id']}/log", ssl=trust) as answer:
        assert await answer.text() == "over there"


async def test_the_writes_of_a_client_share_a_connection_over_tls(
    start_site: StartSite, certificate: dict[str, str]
) -> None:
    site = await start_site("n1", **certificate)
    async with Client(site.url, ca_file=certificate["tls_ca"]) as client:
        connection = await frames_to(client, site)
        await client.state.put("k", 1)
        assert requests_of(connection) == 1


async def test_the_error_names_an_unusable_certificate(
    start_site: StartSite, certificate: dict[str, str], tmp_path: Path
) -> None:
    (tmp_path / "cert.pem").write_text("nonsense")
    with pytest.raises(ConfigError, match=r"cert\.pem"):
        await start_site("n1", **certificate)


async def test_over_tls_the_doctor_works_and_the_metrics_show_when_the_certificate_expires(
    start_site: StartSite, certificate: dict[str, str]
) -> None:
    site = await start_site("n1", **certificate)
    trust = ssl.create_default_context(cafile=certificate["tls_ca"])
    async with site.session.get(f"{site.url}/metrics", ssl=trust) as answer:
        samples = dict(line.rsplit(" ", 1) for line in (await answer.text()).splitlines())
    days_left = float(samples["peercron_certificate_days_left"])
    assert float(samples["peercron_certificate_remaining_seconds"]) == pytest.approx(days_left * 86_400)
    async with site.session.get(f"{site.url}/v1/doctor?scope=node", ssl=trust) as answer:
        assert answer.status == 200


@pytest.mark.root
@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed")
async def test_promtool_objects_only_to_the_metric_in_days_which_has_a_twin_in_seconds(
    start_site: StartSite, certificate: dict[str, str]
) -> None:
    site = await start_site("n1", **certificate)
    trust = ssl.create_default_context(cafile=certificate["tls_ca"])
    async with site.session.get(f"{site.url}/metrics", ssl=trust) as answer:
        text = await answer.text()
    assert "\npeercron_certificate_remaining_seconds " in text
    # promtool skips a metric without samples.
    text = re.sub(r"(?m)^# TYPE (\w+) (?:gauge|counter)\n(?!\1)", r"\g<0>\1 0\n", text)
    command = ["promtool", "check", "metrics"]
    result = await asyncio.to_thread(subprocess.run, command, input=text, capture_output=True, text=True)
    objections = (result.stdout + result.stderr).strip().splitlines()
    assert [line.split()[0] for line in objections] == ["peercron_certificate_days_left"], objections


async def test_a_node_logs_why_it_cannot_fetch_output_from_another_one(
    start_site: StartSite, certificate: dict[str, str], tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "other").mkdir()
    cert, key = Authority(tmp_path / "other").issue("n2", "127.0.0.1")
    one = await start_site("n1", **certificate)
    await start_site("n2", tls_cert=str(cert), tls_key=str(key))
    trust = ssl.create_default_context(cafile=certificate["tls_ca"])
    async with one.session.put(f"{one.url}/v1/jobs/a", json={"shell": "true", "nodes": ["n2"]}, ssl=trust) as answer:
        assert answer.status == 201
    async with one.session.post(f"{one.url}/v1/jobs/a:run", ssl=trust) as answer:
        run = await answer.json()
    with caplog.at_level(logging.WARNING):
        async with one.session.get(f"{one.url}/v1/runs/{run['id']}/log", ssl=trust) as answer:
            assert answer.status == 200
    (reason,) = [record.__dict__["reason"] for record in caplog.records if record.msg == "peer_refused"]
    assert reason.startswith("TLS: the peer's certificate is refused")


async def test_the_log_has_the_step_for_a_node_that_serves_output_without_tls(
    start_site: StartSite, certificate: dict[str, str], caplog: pytest.LogCaptureFixture
) -> None:
    one = await start_site("n1", **certificate)
    await start_site("n2")
    trust = ssl.create_default_context(cafile=certificate["tls_ca"])
    async with one.session.put(f"{one.url}/v1/jobs/a", json={"shell": "true", "nodes": ["n2"]}, ssl=trust) as answer:
        assert answer.status == 201
    async with one.session.post(f"{one.url}/v1/jobs/a:run", ssl=trust) as answer:
        run = await answer.json()
    with caplog.at_level(logging.WARNING):
        async with one.session.get(f"{one.url}/v1/runs/{run['id']}/log", ssl=trust) as answer:
            assert answer.status == 200
    (reason,) = [record.__dict__["reason"] for record in caplog.records if record.msg == "peer_refused"]
    assert steps_of(reason) == (change_setting("--tls"),), reason


async def test_the_error_for_a_request_without_tls_says_to_use_https(
    start_site: StartSite, certificate: dict[str, str]
) -> None:
    site = await start_site("n1", **certificate)
    plain = site.url.replace("https:", "http:")
    async with site.session.put(f"{plain}/v1/jobs/a", json={"shell": "true"}) as answer:
        assert (answer.status, (await answer.json(content_type=None))["code"]) == (400, "bad_request")
    async with Client(plain) as client:
        with pytest.raises(
            Refused, match=r"uses TLS: its address begins with https://.*PEERCRON_TOKEN.*peercron token create"
        ):
            await client.state.put("a", 1)


async def test_a_run_that_began_before_tls_is_told_what_helps(
    start_site: StartSite, certificate: dict[str, str]
) -> None:
    site = await start_site("n1", **certificate)
    plain = site.url.replace("https:", "http:")
    variables = {"URL": plain, "TOKEN": "t", "RUN_ID": "5-0/m7", "FENCING_TOKEN": "7", "NODE": "n1"}
    run = ClusterClient({f"PEERCRON_{name}": value for name, value in variables.items()}, "", waits_for_cluster=True)
    with pytest.raises(Refused, match=r"a run that began before TLS was turned on .* PEERCRON_URL.*start it again"):
        await run.checkpoint("1")


async def test_a_client_is_told_how_to_trust_the_certificate(
    start_site: StartSite, certificate: dict[str, str]
) -> None:
    site = await start_site("n1", **certificate)
    async with Client(site.url, timeout="2s") as client:
        with pytest.raises(Unreachable, match=r"certificate is refused: .*; name the file .* PEERCRON_CACERT"):
            await client.state.get("a")
    async with Client(
        site.url.replace("127.0.0.1", "localhost"), ca_file=certificate["tls_ca"], timeout="2s"
    ) as client:
        with pytest.raises(Unreachable, match="certificate is refused: Hostname mismatch"):
            await client.state.get("a")


async def test_under_tls_auto_the_authority_is_open_and_a_token_may_end_with_its_pin(
    start_site: StartSite, tmp_path: Path
) -> None:
    (tmp_path / "secret").write_bytes(SECRET)
    site = await start_site("n1", tls="auto", secret_file=str(tmp_path / "secret"))
    derived = DerivedAuthority(SECRET, "peercron")
    trust = ssl.create_default_context(cadata=derived.pem)
    root = with_pin(root_credential(SECRET, "peercron", site.clock.wall_ms()), derived.pin)
    async with site.session.post(
        f"{site.url}/v1/tokens", json={"name": "ops", "scopes": ["admin"]}, headers=authorization(root), ssl=trust
    ) as answer:
        token = (await answer.json())["token"]
    assert split_pin(token)[1] == derived.pin
    for shown, status in ((token, 200), (split_pin(token)[0], 200), (with_pin("pcr_0", derived.pin), 401)):
        async with site.session.get(f"{site.url}/v1/jobs", headers=authorization(shown), ssl=trust) as answer:
            assert answer.status == status
    async with site.session.get(f"{site.url}/v1/authority", ssl=trust) as answer:
        assert pin_of(await answer.text()) == derived.pin
