"""The health checks of the image and of the compose file work with TLS, and ignore proxies."""

from __future__ import annotations

import json
import re
import socket
import ssl
import subprocess
import sys
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest
import yaml

from peercron.daemon import health_check
from peercron.daemon.health_check import check
from tests.deploy.control_plane import free_ports
from tests.e2e.processes import wait_for
from tests.style.project_tools import ROOT
from tests.system.net.tls.certificate_authority import Authority


class LiveButNotReady(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path == "/livez" else 503)
        self.end_headers()
        self.wfile.write(b"no leader\n")


@contextmanager
def serving(certificate):
    with HTTPServer(("127.0.0.1", 0), LiveButNotReady) as server:
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()


@pytest.mark.processes
@pytest.mark.parametrize(("scheme", "variable"), [("http", ""), ("https", "a.pem"), ("https", "")])
def test_only_status_200_is_healthy(tmp_path, scheme, variable):
    with serving(Authority(tmp_path).issue("a", "a") if scheme == "https" else None) as port:
        environ = {"PEERCRON_HTTP": f"0.0.0.0:{port}", "PEERCRON_TLS_CERT": variable}
        assert check("/livez", environ) == ""
        assert check("/readyz", environ).endswith(f"{scheme}://127.0.0.1:{port}/readyz: status 503: no leader")


def test_a_node_that_is_gone_or_hangs_is_not_healthy(monkeypatch):
    monkeypatch.setattr(health_check, "TIMEOUT_S", 0.05)
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        environ = {"PEERCRON_HTTP": f"127.0.0.1:{silent.getsockname()[1]}"}
        assert "refused" in check("/livez", environ)
        silent.listen()
        assert "no answer within" in check("/livez", environ)


@pytest.mark.parametrize(("mode", "scheme"), [("", "https"), ("auto", "https"), ("off", "http")])
def test_the_first_request_has_tls_unless_that_is_turned_off(mode, scheme):
    (port,) = free_ports(1)
    assert check("/livez", {"PEERCRON_HTTP": f"127.0.0.1:{port}", "PEERCRON_TLS": mode}).startswith(f"{scheme}:")


def test_a_wrong_address_is_named():
    assert check("/livez", {"PEERCRON_HTTP": "nonsense"}).startswith("PEERCRON_HTTP: ")


@pytest.mark.processes
@pytest.mark.parametrize("tls", ["none", "variables", "flags", "auto"])
def test_the_commands_of_the_image_and_of_compose_check_a_real_node(tmp_path, tls):
    folder = ROOT / "deploy" / "container"
    (of_image,) = re.findall(r"^ +CMD (.*)", (folder / "Containerfile").read_text(), re.MULTILINE)
    of_compose = yaml.safe_load((folder / "compose.yml").read_text())["x-node"]["healthcheck"]["test"][1:]
    peer, http, proxy = free_ports(3)
    environ = {"PYTHONPATH": str(ROOT), "PEERCRON_HTTP": f"127.0.0.1:{http}"}
    environ["PYTHONPYCACHEPREFIX"] = sys.pycache_prefix or ""
    environ |= dict.fromkeys(("http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"), f"http://127.0.0.1:{proxy}")
    cert, key = map(str, Authority(tmp_path).issue("a", "a"))
    environ |= {"PEERCRON_TLS_CERT": cert, "PEERCRON_TLS_KEY": key} if tls == "variables" else {}
    environ |= {"PEERCRON_TLS": "auto", "PEERCRON_SECRET": "s" * 32} if tls == "auto" else {}
    flags = ["--peers", f"127.0.0.1:{peer}", *(["--tls-cert", cert, "--tls-key", key] if tls == "flags" else [])]

    def statuses():
        commands = ([sys.executable, *words[1:]] for words in (json.loads(of_image), of_compose))
        return [subprocess.run(each, env=environ, capture_output=True, check=False).returncode for each in commands]

    with subprocess.Popen([sys.executable, "-m", "peercron", *flags], env=environ, cwd=tmp_path) as node:
        try:
            wait_for(lambda: statuses() == [0, 0], "both checks to pass")
        finally:
            node.terminate()
    assert statuses() == [1, 1]
