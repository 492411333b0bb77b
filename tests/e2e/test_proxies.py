"""Real nodes behind nginx, with the recipes of docs/proxies.md, and their calls through tinyproxy."""

from __future__ import annotations

import base64
import json
import os
import re
import select
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
import trustme

from peercron import SyncClient
from peercron.formats.api.credentials import digest_of, fresh_token
from tests.dashboard.browser import browser
from tests.dashboard.chromium import CHROMIUM
from tests.dashboard.test_access import enter
from tests.e2e.http_client import HttpClient
from tests.e2e.processes import START_S, cluster_in, wait_for
from tests.e2e.proxy_servers import NGINX, TINYPROXY, nginx, tinyproxy
from tests.reserved_ports import free_ports
from tests.style.docs_pages import CodeBlock, code_blocks
from tests.style.shown_output import is_shown

pytestmark = pytest.mark.root
needs_nginx = pytest.mark.skipif(NGINX is None, reason="no nginx (apt install nginx)")

RECIPE, SIGN_IN = re.findall(
    r"```nginx\n(.*?)```", Path(__file__).parents[2].joinpath("docs/proxies.md").read_text(), re.DOTALL
)
#: Name -> the directives of a server, and the prefix under which it serves the node.
SET_UPS = {
    "plain": ("location / { proxy_pass http://127.0.0.1:8400; }", ""),
    "plain with a prefix": ("location /cron/ { proxy_pass http://127.0.0.1:8400/; }", "/cron"),
    "recipe": (RECIPE, "/cron"),
}


def set_ups(http_port: int) -> tuple[dict[int, str], list[str]]:
    """Return the servers for `nginx`, and the URL of the node at each."""
    ports = dict(zip(free_ports(len(SET_UPS)), SET_UPS.values(), strict=True))
    servers = {port: text.replace(":8400", f":{http_port}") for port, (text, _) in ports.items()}
    return servers, [f"http://127.0.0.1:{port}{prefix}" for port, (_, prefix) in ports.items()]


def admin_token(cluster) -> str:
    token = fresh_token()
    body = {"name": "ops", "scopes": ["admin"], "digest": digest_of(token).hex()}
    assert cluster.nodes[0].request("POST", "/v1/tokens", body, headers={"Authorization": f"Bearer {token}"})[0] == 201
    return token


def first_line(url: str, *arguments: str) -> str:
    """Return the first line that a command prints, which may still be running then."""
    command = [sys.executable, "-m", "peercron", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=os.environ | {"PEERCRON_ADDR": url}, text=True) as cli:
        try:
            assert select.select([cli.stdout], [], [], START_S)[0], f"{arguments} has printed nothing"
            return cli.stdout.readline()
        finally:
            cli.kill()


@needs_nginx
def test_the_command_line_and_the_client_work_behind_nginx(tmp_path: Path, monkeypatch) -> None:
    with cluster_in(tmp_path, size=1) as cluster:
        servers, urls = set_ups(cluster.nodes[0].http_port)
        with nginx(tmp_path, servers):
            with closing(HttpClient("127.0.0.1", list(servers)[-1], START_S)) as curl:
                assert curl.request("GET", "/cron/v1/jobs").status == 401
            monkeypatch.setenv("PEERCRON_TOKEN", token := admin_token(cluster))
            for n, url in enumerate(urls):
                with SyncClient([url]) as client:
                    client.jobs.put(f"ops/talker-{n}", shell="echo first line; sleep 600")
                    run = client.jobs.run(f"ops/talker-{n}")
                    client.state.put(f"a/b {n}", n)
                    assert client.state.get(f"a/b {n}") == n
                    with client.lock("door", wait="10s"):
                        assert first_line(url, "run", "logs", "-f", run["id"]) == "first line\n"
                    assert json.loads(first_line(url, "events", "-f", "-o", "json"))["kind"]
            ((command, shown),) = CodeBlock("console", code_blocks("docs/proxies.md", "text")[0].text).transcript
            words = command.replace("https://shop.example/cron", urls[-1]).split()
            assert is_shown(subprocess.check_output([sys.executable, "-m", *words], text=True), shown)
            with closing(HttpClient("127.0.0.1", list(servers)[-1], START_S)) as curl:
                path = "/cron/v1/jobs/ops%2Ftalker-0?consistency=stale"
                assert curl.request("GET", path, headers={"Authorization": f"Bearer {token}"}).status == 200


@needs_nginx
@pytest.mark.skipif(CHROMIUM is None, reason="no chromium (apt install chromium)")
async def test_the_dashboard_reads_and_writes_behind_nginx(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=1) as cluster:
        servers, urls = set_ups(cluster.nodes[0].http_port)
        token = admin_token(cluster)
        with nginx(tmp_path, servers), SyncClient(urls[:1], token=token) as client:
            async with browser() as page:
                for n, url in enumerate(urls):
                    client.jobs.put(f"job-{n}", shell="true", schedule="0 3 * * *")
                    await page.open(f"{url}/#/job/default%2Fjob-{n}")
                    await enter(page, token)
                    await page.says("#view", "0 3 * * *")
                    await page.click(".head button", "Pause")
                    await page.click("dialog[open] button", "Pause")
                    await page.says("#toasts", "Paused")
                    assert client.jobs.get(f"job-{n}")["paused"]
                assert page.wrong == []


@needs_nginx
def test_nginx_signs_users_in(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("a secret that is long enough")
    (tmp_path / "users").write_text("ada:{PLAIN}one\nguest:{PLAIN}two\n")
    trust = ["--trusted-proxies", "127.0.0.1", "--proxy-user-header", "X-Forwarded-User"]
    trust += ["--proxy-groups-header", "X-Forwarded-Groups", "--proxy-scopes", "ops=admin,*=read"]
    (tmp_path / "proxy-secret").write_text("the secret of the proxy")
    trust += ["--proxy-secret-file", str(tmp_path / "proxy-secret")]
    with cluster_in(
        tmp_path, size=2, flags=["--secret-file", str(tmp_path / "secret")], own_flags={0: trust}
    ) as cluster:
        near, (port,) = cluster.nodes[0], free_ports(1)
        with SyncClient([f"http://127.0.0.1:{near.http_port}"]) as client:
            client.jobs.put("far", shell="echo found me", nodes=["n2"])
            client.jobs.run("far", wait="30s")
        admin_token(cluster)
        sign_in = SIGN_IN.replace("/etc/nginx/peercron.passwd", f"{tmp_path}/users")
        sign_in = sign_in.replace("LOGIN", base64.b64encode(b"nginx:the secret of the proxy").decode())
        location = RECIPE.replace("{", "{" + sign_in, 1)

        def ask(login: str, method: str, path: str) -> tuple[int, object]:
            forged = {"X-Forwarded-User": "ada", "X-Forwarded-Groups": "ops"}
            headers = forged | {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"}
            with closing(HttpClient("127.0.0.1", port, START_S)) as connection:
                response = connection.request(method, f"/cron{path}", None, headers)
            return response.status, response.body

        with nginx(tmp_path, {port: location.replace(":8400", f":{near.http_port}")}):
            assert ask("guest:two", "POST", "/v1/jobs/far:pause")[0] == 403
            assert ask("ada:one", "POST", "/v1/jobs/far:pause")[0] == 200
            assert ask("guest:two", "GET", "/v1/jobs/far")[1]["paused_by"] == "user ada"
            assert "user ada" in str(ask("guest:two", "GET", "/v1/events?kind=audit&follow=0&last=10")[1])
            found = ask("guest:two", "GET", "/v1/logs?text=found")
            assert "found me" in str(found), found  # n2 has the output, and trusts no proxy
        assert near.request("GET", "/v1/jobs")[0] == 401


#: The resolver reads this name as 127.0.0.1. The node takes it for another host, so it calls it through its proxy.
FAR = "0x7f000001"


@needs_nginx
@pytest.mark.skipif(TINYPROXY is None, reason="no tinyproxy (apt install tinyproxy-bin)")
def test_alerts_pings_and_http_jobs_go_through_a_forward_proxy(tmp_path: Path) -> None:
    proxy, plain, secure = free_ports(3)
    authority, ca, pem = trustme.CA(), tmp_path / "ca.pem", tmp_path / "server.pem"
    authority.cert_pem.write_to_path(ca)
    authority.issue_cert(FAR).private_key_and_cert_chain_pem.write_to_path(pem)
    answer = (
        f'location /away {{ return 307 http://127.0.0.1:{plain}/near; }} location / {{ return 200 "via $http_via"; }}'
    )
    tls = f"listen 127.0.0.1:{secure} ssl; ssl_certificate {pem}; ssl_certificate_key {pem};"
    far, far_tls = f"http://{FAR}:{plain}", f"https://{FAR}:{secure}"
    right, wrong = (["--proxy", f"http://ada:{password}@127.0.0.1:{proxy}"] for password in ("hunter2", "hunter3"))
    with (
        nginx(tmp_path, {plain: tls + answer}),
        tinyproxy(tmp_path, proxy, "ada hunter2") as log,
        cluster_in(tmp_path, size=1, flags=[*right, "--beat", f"{far}/beat"]) as cluster,
    ):
        node = cluster.nodes[0]
        with SyncClient([f"http://127.0.0.1:{node.http_port}"]) as client:

            def call(url: str, **http: object) -> dict:
                client.jobs.put("call", http={"url": url, **http}, ping=f"{far}/ping")
                return client.jobs.run("call", wait="30s")

            assert "tinyproxy" in call(f"{far}/job")["output_tail"]
            assert call(f"{far_tls}/job", ca=str(ca))["state"] == "succeeded"
            direct = [call(f"{far}/direct", proxy=False), call(f"{far}/away"), call(f"http://127.0.0.1:{plain}/near")]
            assert [run["output_tail"] for run in direct] == ["via "] * 3
            cluster.request("PUT", "/v1/channels/ops", {"kind": "webhook", "target": f"{far}/alert"})
            cluster.request("POST", "/v1/channels/ops:test")
            expected = [f"{far}/beat", f"{far}/ping", f"{far}/alert", f"CONNECT {FAR}:{secure}"]
            wait_for(lambda: all(each in log.read_text() for each in expected), "all calls to pass the proxy")
            assert not re.search("/direct|/near", log.read_text())

            node.stop()
            node.command[node.command.index(right[1])] = wrong[1]
            cluster.start()
            reason = call(f"{far_tls}/job", ca=str(ca))["reason"]
            assert re.search(f"the proxy answered 40.*went through the proxy 127.0.0.1:{proxy}$", reason), reason
        assert "hunter" not in node.log_text() + reason
