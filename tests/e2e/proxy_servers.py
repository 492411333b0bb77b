"""Real proxies on loopback: nginx, tinyproxy, and oauth2-proxy with an identity provider."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.dashboard import javascript
from tests.e2e.processes import STOP_S, wait_for

NGINX = shutil.which("nginx", path=f"{os.environ.get('PATH', '')}:/usr/sbin")
TINYPROXY = shutil.which("tinyproxy")
OAUTH2_PROXY = shutil.which("oauth2-proxy")


@contextmanager
def nginx(folder: Path, servers: dict[int, str]) -> Iterator[None]:
    """Run nginx with a server on each port. `servers`: port -> the directives of its server."""
    temporary = " ".join(
        f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    blocks = "\n".join(f"server {{ listen 127.0.0.1:{port};\n{text}\n}}" for port, text in servers.items())
    config = folder / "nginx.conf"
    config.write_text(
        f"daemon off; master_process off; pid {folder}/nginx.pid; events {{}}\n"
        f"http {{ access_log {folder}/nginx.log; {temporary}\n{blocks}\n}}\n"
    )
    with _serving([NGINX, "-e", "stderr", "-c", str(config)], next(iter(servers)), folder / "nginx.errors"):
        yield


@contextmanager
def tinyproxy(folder: Path, port: int, login: str) -> Iterator[Path]:
    """Run a forward proxy that demands this login, "user password". Yields the file in which it logs its requests."""
    config, log = folder / "tinyproxy.conf", folder / "tinyproxy.log"
    config.write_text(f"Port {port}\nListen 127.0.0.1\nBasicAuth {login}\nLogLevel Connect\n")
    with _serving([TINYPROXY, "-d", "-c", str(config)], port, log):
        yield log


@contextmanager
def identity_provider(folder: Path, port: int, client: dict, groups: dict[str, list[str]]) -> Iterator[None]:
    """Run an OpenID provider with one client. `groups`: the mail address of each person -> their groups."""
    source, config = Path(__file__).with_name("identity_provider"), folder / "provider.json"
    (folder / "node_modules").symlink_to(javascript.installed(source, javascript.TOOLS / source.name))
    config.write_text(json.dumps({"port": port, "client": client, "groups": groups}))
    with _serving(["node", shutil.copy(source / "provider.mjs", folder), str(config)], port, folder / "provider.log"):
        yield


@contextmanager
def oauth2_proxy(folder: Path, port: int, script: str) -> Iterator[None]:
    """Run a shell script whose last line starts oauth2-proxy."""
    before, _, last = script.strip().rpartition("\n")
    with _serving(["sh", "-ec", f"cd {folder}\n{before}\nexec env {last}"], port, folder / "oauth2-proxy.log"):
        yield


@contextmanager
def _serving(command: list[str], port: int, log: Path) -> Iterator[None]:
    def listens() -> bool:
        assert process.poll() is None, log.read_text()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with log.open("wb") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        wait_for(listens, f"{command[0]} to listen")
        yield
    finally:
        process.kill()
        process.wait(STOP_S)
