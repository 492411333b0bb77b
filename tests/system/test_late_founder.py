"""Two of three founders are a working cluster."""

from __future__ import annotations

import shlex
import subprocess
from contextlib import closing

import pytest

from tests.style.docs_pages import code_blocks
from tests.system.processes import PEERCRON, Cluster

pytestmark = pytest.mark.processes

(FIRST_JOB,) = [block.text for block in code_blocks("README.md", "console") if "job add greet" in block.text]
ADD, RUN = [shlex.split(line)[2:] for line in FIRST_JOB.splitlines() if line.startswith("$ peercron")]


def test_the_first_job_of_the_readme_runs_on_two_of_three_founders_and_the_third_joins_later(tmp_path) -> None:
    token = tmp_path / "token"
    (secret := tmp_path / "secret").write_text("0123456789abcdef" * 4)

    def enter(node, *words):
        command = [*PEERCRON, *words, "--addr", f"{node.host}:{node.http_port}", "--token-file", str(token)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    with closing(Cluster(tmp_path, flags=("--secret-file", str(secret), "--first-token", str(token)))) as cluster:
        first, second, late = cluster.nodes
        first.spawn()
        second.spawn()
        first.wait_ready()
        assert 'job "greet" saved' in enter(first, *ADD)
        assert "hello from n" in enter(first, *RUN)
        late.spawn()
        late.wait_ready()
        assert "hello from n" in enter(late, *RUN)
        assert late.request("GET", "/v1/jobs")[0] == 401
