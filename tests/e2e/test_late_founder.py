"""Two of three founders are a working cluster."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
import urllib.request
import zipfile
from contextlib import closing
from pathlib import Path

import pytest

from peercron.core.feature_level import LEVEL
from peercron.core.queries.nodes.late_founders import PLACEHOLDER_VERSION
from tests.e2e.processes import PEERCRON, Cluster, wait_for
from tests.style.docs_pages import code_blocks
from tests.upgrade.releases import WITH_WHEEL

pytestmark = pytest.mark.processes

(FIRST_JOB,) = [block.text for block in code_blocks("README.md", "console") if "job add greet" in block.text]
ADD, RUN = [shlex.split(line)[2:] for line in FIRST_JOB.splitlines() if line.startswith("$ peercron")]


@pytest.mark.parametrize(("is_old", "role"), [(False, "witness"), (True, "voter")])
def test_the_first_job_of_the_readme_runs_on_two_of_three_founders_and_the_third_joins_later(
    tmp_path, is_old, role
) -> None:
    token = tmp_path / "token"
    (secret := tmp_path / "secret").write_text("0123456789abcdef" * 4)

    def enter(node, *words):
        command = [*PEERCRON, *words, "--addr", f"{node.host}:{node.http_port}", "--token-file", str(token)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def get(node, path):
        headers = {"Authorization": f"Bearer {token.read_text().strip()}"}
        request = urllib.request.Request(f"http://{node.host}:{node.http_port}{path}", headers=headers)
        with urllib.request.urlopen(request, timeout=10) as response:
            return response.read().decode()

    with closing(Cluster(tmp_path, flags=("--secret-file", str(secret), "--first-token", str(token)))) as cluster:
        first, second, late = cluster.nodes
        first.spawn()
        second.spawn()
        first.wait_ready()
        assert 'job "greet" saved' in enter(first, *ADD)
        assert "hello from n" in enter(first, *RUN)
        for path in "/v1/members", "/v1/alerts", "/v1/report", "/metrics":
            assert not re.search(rf'{PLACEHOLDER_VERSION}|("down|"lost|node_lost)"(?!}} 0)', get(first, path)), path
        assert f"is expected at {late.host}:" in get(first, "/v1/doctor")
        late.command += ["--role", role]
        if is_old:
            with zipfile.ZipFile(WITH_WHEEL[-1].wheel) as wheel:
                wheel.extractall(tmp_path / "old")
            late.command[:0] = ["env", "PYTHONSAFEPATH=1", f"PYTHONPATH={tmp_path / 'old'}"]
        late.spawn()
        late.wait_ready()
        assert "hello from n" in enter(late, *RUN)
        assert late.request("GET", "/v1/jobs")[0] == 401
        assert "was away" not in get(first, "/v1/report")
        assert json.loads(get(first, "/v1/status"))["level"] == LEVEL - is_old


def test_the_manual_names_the_alert_that_a_missing_founder_causes(tmp_path) -> None:
    page = (Path(__file__).parents[2] / "docs/members.md").read_text()
    section = page.partition("## Start without a founder")[2].partition("\n## ")[0]
    with closing(Cluster(tmp_path)) as cluster:
        first, second, _ = cluster.nodes
        first.spawn()
        second.spawn()
        first.wait_ready()

        def alerts():
            return [each["problem"] for each in first.request("GET", "/v1/alerts")[1]["alerts"]]

        wait_for(lambda: "no_spare" in alerts(), "the alert", 90)
    assert "`no_spare`" in section
