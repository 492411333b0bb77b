"""Commands, a worker and their runs need no --cacert at a real node with --tls auto, also while its secret changes."""

from __future__ import annotations

import json
import os
import secrets
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from peercron.execution.host_processes import send_signal_to_all
from peercron.formats.api.credentials import split_pin
from tests.e2e.processes import PEERCRON, Cluster, Node, wait_for
from tests.e2e.worker_processes import wait_connected

PROGRAM = shlex.join(PEERCRON)
CLIENT = "from peercron.client import SyncClient\nwith SyncClient() as client: client.state.put('python', 1)"
APPLICATION = """
import peercron

@peercron.job(in_process=True)
async def inside(ctx: peercron.RunContext, number: int) -> int:
    await ctx.checkpoint(number)
    await ctx.state.put("inside", number)
    return number

@peercron.job(in_process=False)
def beside(ctx: peercron.PlainRunContext, number: int) -> int:
    ctx.checkpoint(number)
    ctx.state.put("beside", number)
    return number

def main():
    peercron.start_in_thread(jobs=[inside, beside]).ready(60)
    for number, job in enumerate((inside, beside), 1):
        print(job.enqueue_sync(number).result_sync(timeout="30s"))
"""


class Site:
    """One voter of an open cluster, and one worker."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        for name in ("old", "new"):
            (folder / name).write_text(secrets.token_hex(32))
        (self.node,) = Cluster(folder, size=1, flags=("--tls", "auto", "--profile", "demo")).nodes
        self._command, self.address = self.node.command, f"127.0.0.1:{self.node.http_port}"
        command = [*PEERCRON, "worker", "--addr", self.address, "--name", "web-1", "--data-dir", str(folder / "web")]
        command += ["--token-file", str(folder / "web.token")]
        self.worker = Node("web-1", 0, 0, folder / "web", folder / "web.log", command)

    def start(self, first: str, second: str = "") -> None:
        if self.node.alive:
            self.node.signal(signal.SIGUSR2)
            wait_for(lambda: not self.node.alive, "the node to stop")
        more = ["--second-secret-file", str(self.folder / second)] if second else []
        self.node.command = [*self._command, "--secret-file", str(self.folder / first), *more]
        self.node.spawn()
        wait_for(lambda: not self.run(f"token list --secret-file {first}").returncode, "the node")

    def run(self, line: str, *words: str, token: str = "") -> subprocess.CompletedProcess[str]:
        env = os.environ | {"PEERCRON_ADDR": self.address, "PEERCRON_TOKEN": token}
        command = [*PEERCRON, *line.split(), *words]
        return subprocess.run(
            command, cwd=self.folder, env=env, capture_output=True, text=True, timeout=60, check=False
        )

    def ok(self, line: str, *words: str, token: str = "") -> str:
        done = self.run(line, *words, token=token)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    site = Site(tmp_path)
    try:
        site.start("old")
        yield site
    finally:
        for each in (site.worker, site.node):
            if each.alive:
                each.stop()
                print(each.log_text()[-3000:])
            send_signal_to_all(each.guardians(), signal.SIGTERM)


def test_the_first_token_has_the_pin_and_mistakes_have_their_remedies(site: Site) -> None:
    (site.folder / "ca.pem").write_text(site.ok("authority --secret-file old"))
    admin = site.ok(f"token create ops --scope admin --cacert ca.pem --addr https://{site.address}")
    assert admin.endswith(site.ok("authority --pin --secret-file old"))
    row = json.loads(site.ok("authority -o json", token=admin))
    assert admin.endswith(row["pin"])
    assert row["certificate"].startswith("-----BEGIN CERTIFICATE-----")
    assert (
        "must end with the pin" in site.run(f"status --addr https://{site.address}", token=split_pin(admin)[0]).stderr
    )
    assert "another cluster" in site.run("token list --secret-file new").stderr
    assert "a name other than shop" in site.run("token list --secret-file old --cluster shop").stderr


def test_a_worker_and_runs_go_on_while_the_secret_is_changed(site: Site) -> None:
    admin = site.ok("token create ops --scope admin --secret-file old")
    wait_for(
        lambda: not site.run("token create web --scope worker --group web --out web.token", token=admin).returncode,
        "level 4",
    )
    site.worker.spawn()
    wait_connected(site.worker)
    calls = f"{PROGRAM} state put shell 1 && {PROGRAM} authority && {sys.executable} -c {shlex.quote(CLIENT)}"
    waits = f"touch $PEERCRON_NODE.began; until [ -e go ]; do sleep 0.1; done; {calls} && touch $PEERCRON_NODE.done"
    for name, where in (("member", ""), ("worker", "--workers web")):
        site.ok(f"job add {name} {where} --lost-after 5m --cwd {site.folder} --shell", waits, token=admin)
        site.ok(f"job run {name}", token=admin)
    wait_for(lambda: len(list(site.folder.glob("*.began"))) == 2, "both runs")
    for connections, files in enumerate((("old", "new"), ("new", "old")), 2):
        site.start(*files)
        wait_connected(site.worker, connections)
    (site.folder / "go").touch()
    wait_for(lambda: len(list(site.folder.glob("*.done"))) == 2, "the calls of both runs")
    renewed = split_pin(admin)[0] + site.ok("authority --pin", token=admin)
    site.start("new")
    wait_connected(site.worker, 4)
    assert "secret of the nodes was changed" in site.run("status", token=admin).stderr
    site.worker.stop()
    site.worker.spawn()
    wait_connected(site.worker, 5)
    site.ok("job run worker --follow", token=renewed)


def test_an_application_as_a_worker_needs_only_its_token(site: Site) -> None:
    admin = site.ok("token create ops --scope admin --secret-file old")
    create = "token create shop --scope worker --group shop --namespace default"
    token = wait_for(lambda: site.run(create, token=admin).stdout, "level 4").strip()
    (site.folder / "shop.py").write_text(APPLICATION)
    env = {"PATH": os.defpath, "PEERCRON_ROLE": "worker", "PEERCRON_ADDR": site.address, "PEERCRON_TOKEN": token}
    done = subprocess.run(
        [sys.executable, "-c", "import shop; shop.main()"],
        cwd=site.folder, env=env, capture_output=True, text=True, timeout=90, check=False,
    )  # fmt: skip
    assert done.stdout.split() == ["1", "2"], done.stderr
