"""A running cluster with a past, for tests in a browser and for screenshots.

    python -m tests.dashboard.scene [--members 3] [--workers 700] [--minutes 30]

The story plays in a time zone in which it is now between 07:00 and 08:00; give the browser `Scene.zone`.
`scene_past` tells the story, `scene_jobs` has the jobs, and `scene_workers` runs the workers.
"""

from __future__ import annotations

import argparse
import json
import secrets
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import quote
from zoneinfo import ZoneInfo

from peercron.clock import SystemClock
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from tests.dashboard import scene_jobs as jobs
from tests.dashboard.browser import Page
from tests.dashboard.scene_past import CLUSTER, TOKENS, Past
from tests.dashboard.scene_workers import WORKERS_MIN
from tests.e2e.processes import Cluster, entries, wait_for

ROOT = Path(__file__).parents[2]
HOUR = 7
CITIES = (
    "Europe/Berlin",
    "Europe/London",
    "Europe/Athens",
    "Europe/Istanbul",
    "Asia/Dubai",
    "Asia/Karachi",
    "Asia/Dhaka",
    "Asia/Bangkok",
    "Asia/Singapore",
    "Asia/Tokyo",
    "Australia/Brisbane",
    "Pacific/Honolulu",
    "America/Anchorage",
    "America/Los_Angeles",
    "America/Denver",
    "America/Chicago",
    "America/New_York",
    "America/Halifax",
    "America/Sao_Paulo",
)


@dataclass
class Scene:
    cluster: Cluster
    #: The time zone in which the story has the times of the design's pictures.
    zone: str
    #: The token "ops", with scope admin. Workers need a cluster with tokens. `TOKENS` has the others.
    token: str
    #: The bodies of the messages that the channels have sent since the start.
    messages: list[Any]
    _workers: subprocess.Popen[bytes]

    @property
    def url(self) -> str:
        node = self.cluster.alive_nodes[0]
        return f"http://{node.host}:{node.http_port}"

    def request(self, method: str, path: str, body: Any = None) -> Any:
        """Send a request that must succeed, as "ops", and return the body of the response."""
        headers = {"Authorization": f"Bearer {self.token}"}
        status, answer = self.cluster.alive_nodes[0].request(method, path, body, headers=headers)
        assert 200 <= status < 300, f"{method} {path}: {status} {answer}"
        return answer

    async def open(self, page: Page, address: str = "#/") -> None:
        """Open the dashboard in the scene's zone, signed in as "ops"."""
        await sign_in(page, self.zone, self.token)
        await page.open(f"{self.url}/{address}")

    def newest_run(self, key: str) -> Any:
        runs = entries(self.request("GET", f"/v1/jobs/{quote(key, safe='')}/runs"))
        return max(runs, key=lambda run: run["slot"])

    def repair(self, key: str) -> None:
        """Let all further runs of the job succeed."""
        write_script(self.cluster.folder / "app" / key, "echo repaired")

    def finish_on_workers(self) -> None:
        """End the attempts that run on workers. The rolling run then goes on at a second for each host."""
        assert self._workers.stdin is not None
        self._workers.stdin.write(b"finish\n")


@contextmanager
def scene_in(
    folder: Path, *, members: int = 1, workers: int = WORKERS_MIN, flags: Sequence[str] = ()
) -> Iterator[Scene]:
    """Run a scene during the `with` block. `flags` go to each member."""
    (folder / "secret").touch(0o600)
    (folder / "secret").write_text(secrets.token_hex(32), "ascii")
    common = ("--cluster", CLUSTER, "--secret-file", str(folder / "secret"), "--profile", "wan")
    cluster, now = Cluster(folder, members, (*common, *flags)), morning()
    with receiver() as (hook_url, messages):
        past = Past(folder, cluster.nodes, now, workers)
        past.play(hook_url)
        past.write()
        write_scripts(folder / "app", past)
        with running_unasked(cluster), running_workers(cluster, past) as process:
            scene = Scene(cluster, str(now.tzinfo), TOKENS["ops"][0], messages, process)
            scene.request("POST", f"/v1/jobs/{quote(jobs.FOLLOWED, safe='')}:run")
            yield scene


async def sign_in(page: Page, zone: str, token: str = TOKENS["ops"][0]) -> None:
    """Give the pages that the browser opens from now on this time zone and this access token."""
    await page.tell("Emulation.setTimezoneOverride", timezoneId=zone)
    script = f"if (location.host) sessionStorage.setItem('peercron-token', '{token}')"
    await page.tell("Page.addScriptToEvaluateOnNewDocument", source=script)


def morning() -> datetime:
    """Return the present time, in a zone in which its hour is HOUR."""
    zones = (*CITIES, *(f"Etc/GMT{offset:+}" for offset in range(-12, 12)))
    instant = SystemClock().wall_ms() / 1_000
    return next(now for zone in zones if (now := datetime.fromtimestamp(instant, ZoneInfo(zone))).hour == HOUR)


def write_scripts(folder: Path, past: Past) -> None:
    """Write the commands of the jobs. A job that has failed in the past fails in the same way now."""
    bodies = dict.fromkeys(past.jobs, 'echo "$PEERCRON_JOB starts"; sleep 1; echo done')
    bodies |= dict.fromkeys(
        jobs.BILLING, f"test \"$PGPASSFILE\" != {jobs.BAD_PASSWORD} || {{ echo '{jobs.PSQL}'; exit 2; }}; echo done"
    )
    bodies[jobs.FOLLOWED] = 'for n in $(seq 900); do echo "imported lead $n"; sleep 2; done'
    folder.mkdir()
    for key in (jobs.FX_RATES, jobs.BACKUP, jobs.LONG_LOG):
        outcome = jobs.outcome_of(past.jobs[key], past.now, past.now, {})
        output = folder / f"{key.replace('/', '-')}.txt"
        output.write_text(outcome.output, "utf-8")
        bodies[key] = f"cat ../{output.name}; exit {outcome.exit_code}"
    for key, body in bodies.items():
        write_script(folder / key, body)


def write_script(path: Path, body: str) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n{body}\n", "utf-8")
    path.chmod(0o755)


@contextmanager
def running_unasked(cluster: Cluster) -> Iterator[None]:
    """Run the cluster. Unlike `running`, this asks only `/readyz`, which needs no token."""
    try:
        for node in cluster.nodes:
            node.spawn()
        for node in cluster.nodes:
            node.wait_ready(60)
        yield
    finally:
        cluster.close()


@contextmanager
def running_workers(cluster: Cluster, past: Past) -> Iterator[subprocess.Popen[bytes]]:
    folder, state = cluster.folder / "workers", past.state
    held: dict[str, list[Any]] = {worker.info.name: [] for worker in state.workers.values() if worker.open}
    for run in state.runs.values():
        if (attempt := run.live_attempt) is not None:
            held[name_of(state, attempt.member)].append((run.id, attempt.token))
    (folder / "hosts.json").write_text(json.dumps(held), "utf-8")
    urls = ",".join(f"http://{node.host}:{node.http_port}" for node in cluster.nodes)
    command = [sys.executable, "-m", "tests.dashboard.scene_workers", str(folder), urls]
    with (
        (folder / "log").open("wb") as log,
        subprocess.Popen(command, bufsize=0, cwd=ROOT, stdin=subprocess.PIPE, stderr=log) as process,
    ):
        try:
            wait_for(lambda: (folder / "connected").exists() or process.poll() is not None, "the workers", 300)
            assert process.poll() is None, (folder / "log").read_text("utf-8")
            yield process
        finally:
            process.kill()


@contextmanager
def receiver() -> Iterator[tuple[str, list[Any]]]:
    """Serve the channels on loopback. Yields the URL, and the list that collects the messages."""
    messages: list[Any] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: Any) -> None:
            """Print nothing."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", messages
        finally:
            server.shutdown()


def main() -> None:
    parser = argparse.ArgumentParser(description="Run a cluster with a past until SIGTERM or Ctrl-C.")
    parser.add_argument("--members", type=int, default=1)
    parser.add_argument("--workers", type=int, default=WORKERS_MIN, help=f"at least {WORKERS_MIN}")
    parser.add_argument("--minutes", type=float, default=30, help="stop after this time")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with (
        suppress(KeyboardInterrupt),
        tempfile.TemporaryDirectory(prefix="scene-") as folder,
        scene_in(Path(folder), members=options.members, workers=options.workers) as scene,
    ):
        tokens = [f"token {name}: {token}" for name, (token, _) in TOKENS.items()]
        print(scene.url, f"zone: {scene.zone}", f"folder: {folder}", *tokens, sep="\n", flush=True)  # noqa: T201
        threading.Event().wait(options.minutes * 60)


if __name__ == "__main__":
    main()
