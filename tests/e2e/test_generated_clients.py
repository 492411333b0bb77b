"""Clients that the manual's commands generate compile, and each runs a job, takes a lock and works a queue."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.dashboard import javascript
from tests.e2e.openapi_tools.environment import SOURCES, installed
from tests.e2e.processes import cluster_in
from tests.http_api.openapi_check import DOCUMENT
from tests.style.project_tools import ROOT

PAGE = (ROOT / "docs/reference/http.md").read_text(encoding="utf-8")
URL_OF_PAGE = "http://127.0.0.1:8400"
EXPECTED = """\
job default/greet
run succeeded hello world
second owner locked
released default/mail
received {"to":"ada"}
left 0
"""


@pytest.fixture
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with cluster_in(tmp_path_factory.mktemp("node"), size=1, flags=("--profile", "wan")) as cluster:
        yield f"http://{cluster['n1'].host}:{cluster['n1'].http_port}"


def run(folder: Path, command: str) -> str:
    done = subprocess.run(["sh", "-c", command], cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command}\n{done.stdout[-6_000:]}{done.stderr[-6_000:]}"
    return done.stdout


def from_page(start: str, end: str, url: str) -> str:
    return PAGE[PAGE.index(start) :].partition(end)[0].replace(URL_OF_PAGE, url)


def typed_examples() -> Iterator[str]:
    yield 'import type { operations } from "./peercron.js";'
    for operation in (each for methods in DOCUMENT["paths"].values() for each in methods.values()):
        content = operation.get("requestBody", {}).get("content", {}).get("application/json", {})
        if "example" in content:
            name = operation["operationId"]
            body = f'NonNullable<operations["{name}"]["requestBody"]>["content"]["application/json"]'
            yield f"export const {name}: {body} = {json.dumps(content['example'])};"


@pytest.mark.skipif(not javascript.NPM, reason="needs npm (.ci/install-programs)")
def test_a_client_of_openapi_typescript_works(tmp_path: Path, url: str) -> None:
    (tmp_path / "node_modules").symlink_to(javascript.installed(SOURCES, javascript.TOOLS / SOURCES.name))
    for name in ("client.ts", "package.json"):
        shutil.copy(SOURCES / name, tmp_path)
    (tmp_path / "node.ts").write_text(f'export const baseUrl = "{url}";')
    (tmp_path / "examples.ts").write_text("\n".join(typed_examples()))
    (tmp_path / "page.ts").write_text(from_page("import createClient", "```", url))
    run(tmp_path, from_page("npx openapi-typescript", "\n", url))
    run(tmp_path, "node_modules/.bin/tsc --strict --target es2022 --module nodenext client.ts examples.ts page.ts")
    assert run(tmp_path, "node client.js") == EXPECTED
    assert run(tmp_path, "node page.js") == "default/greet\n"


@pytest.mark.exhaustive
@pytest.mark.timeout(900)
@pytest.mark.skipif(not (shutil.which("go") and shutil.which("java")), reason="needs Go and Java")
def test_a_go_client_of_openapi_generator_works(tmp_path: Path, url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(installed()), prepend=os.pathsep)
    monkeypatch.setenv("GOPROXY", "off")  # the package needs only the standard library
    shutil.copy(SOURCES / "client.go", tmp_path)
    run(tmp_path, "go mod init example.com/shop")
    run(tmp_path, from_page("openapi-generator-cli generate", "```", url))
    assert run(tmp_path, f"go run . {url}") == EXPECTED
