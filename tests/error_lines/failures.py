"""Lets the programs of `failures.toml` fail as jobs of a real node.

`python -m tests.error_lines.failures` runs them all, prints the score, and writes `recorded.json` again. It needs every
program that the failures name; conda-forge has those that Debian lacks.

The default tier checks the recorded outputs. The tier `root` runs the small programs, and with `--exhaustive` also the
compilers, which `.ci/install-programs PREFIX --exhaustive` installs. The rules for error lines were fitted to these
failures, so expect a lower score for other programs.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import sys
import tempfile
import threading
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import combinations
from pathlib import Path
from typing import Any, NamedTuple

from peercron.views.runs.error_lines import error_line
from tests.e2e import postgres
from tests.e2e.processes import Cluster, cluster_in, wait_for
from tests.reserved_ports import free_port

HERE = Path(__file__).parent
RECORDED = HERE / "recorded.json"
#: A compiler may have to build its standard library first.
RUN_S = 300


class Failure(NamedTuple):
    """See the head of `failures.toml`."""

    needs: list[str]
    says: str
    script: str
    cause: str = ""


FAILURES = {name: Failure(**keys) for name, keys in tomllib.loads((HERE / "failures.toml").read_text()).items()}
#: A script from standard input has no source in its traceback. So the error of its `finally` looks like any other.
KNOWN_MISSES = {"python_finally_raises"}


def wrong_lines(lines: Mapping[str, str]) -> dict[str, str]:
    """Return those of the error lines, by the name of their failure, that do not say why."""
    return {name: line for name, line in lines.items() if FAILURES[name].says not in line}


def wrongly_merged(tails: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the pairs of failures that have different causes, and may be merged."""
    lines = {name: line.text for name, tail in tails.items() if (line := error_line(tail)).is_error}
    cause = {name: FAILURES[name].cause or name for name in lines}
    return [(a, b) for a, b in combinations(lines, 2) if lines[a] == lines[b] and cause[a] != cause[b]]


class _Status(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_error(int(self.path[1:]))

    def log_message(self, *_: Any) -> None:
        pass


@contextmanager
def _environment() -> Iterator[dict[str, str]]:
    """Start the servers that the failures use, and yield the variables of their jobs."""
    with HTTPServer(("127.0.0.1", 0), _Status) as web, postgres.database() as database:
        threading.Thread(target=web.serve_forever, daemon=True).start()
        try:
            yield {
                "CLOSED": str(free_port()),
                "WEB": f"http://127.0.0.1:{web.server_port}",
                "PGHOST": str(database.folder),
                "PGUSER": "peercron",
                "PGDATABASE": "postgres",
                "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
                "LC_ALL": "C",
                "no_proxy": "*",
                "GOPROXY": "off",
                "GOTOOLCHAIN": "local",
            }
        finally:
            web.shutdown()


def failed_runs(folder: Path, names: list[str]) -> dict[str, dict[str, Any]]:
    """Run these failures one after another, and return the JSON of their runs."""
    with _environment() as env, cluster_in(folder, size=1) as cluster:
        return {name: _failed_run(cluster, name, env) for name in names}


def _failed_run(cluster: Cluster, name: str, env: dict[str, str]) -> dict[str, Any]:
    (work := cluster.folder / "work" / name).mkdir(parents=True)
    script = f"cd {shlex.quote(str(work))}\n{FAILURES[name].script}"
    job = {"name": name, "command": ["bash", "-c", script], "env": env | {"GIT_CEILING_DIRECTORIES": str(work.parent)}}
    cluster.add_job(job)
    path = f"/v1/runs/{cluster.request('POST', f'/v1/jobs/{name}:run')['id']}"
    run = wait_for(lambda: (now := cluster.request("GET", path))["finished_at"] and now, f"the end of {name}", RUN_S)
    assert run["state"] == "failed", run
    return dict(run)


def _portable(tail: str, folder: str) -> str:
    """Return the tail without the paths of this machine."""
    tail = re.sub(r"/tmp/peercron-pg-\w+", "/run/postgresql", tail.replace(folder, "/srv"))
    for prefix in (sys.base_prefix, sys.prefix, str(Path.home())):
        tail = tail.replace(f"{prefix}/", "/usr/")
    return re.sub(r"/tmp/[\w.-]+/", "/opt/", tail)


def main() -> None:
    if absent := sorted({need for each in FAILURES.values() for need in each.needs if not shutil.which(need)}):
        sys.exit(f"these programs must be in PATH: {', '.join(absent)}")
    with tempfile.TemporaryDirectory() as folder:
        runs = failed_runs(Path(folder), list(FAILURES))
    tails = {name: _portable(run["output_tail"], folder) for name, run in runs.items()}
    RECORDED.write_text(json.dumps({name: tail.split("\n") for name, tail in tails.items()}, indent=1) + "\n")
    wrong = wrong_lines({name: run.get("error", "") for name, run in runs.items()})
    for name, line in wrong.items():
        print(f"{name}: {line}")
    print(f"{len(runs) - len(wrong)} of {len(runs)} error lines say why; wrongly merged: {wrongly_merged(tails)}")


if __name__ == "__main__":
    main()
