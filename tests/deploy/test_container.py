"""The compose file and the image are valid, fit together, and use only existing settings."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from peercron.system.config.fields import FIELDS

ROOT = Path(__file__).resolve().parents[2]
FOLDER = ROOT / "deploy" / "container"
COMPOSE = FOLDER / "compose.yml"
IMAGE = (FOLDER / "Containerfile").read_text(encoding="utf-8")
INSTRUCTIONS = {
    "FROM", "WORKDIR", "COPY", "RUN", "ENV", "USER", "VOLUME", "EXPOSE", "STOPSIGNAL", "HEALTHCHECK", "ENTRYPOINT",
    "CMD",
}  # fmt: skip


@pytest.fixture(scope="module")
def compose() -> dict[str, Any]:
    document: dict[str, Any] = yaml.safe_load(COMPOSE.read_text(encoding="utf-8"))
    return document


def instructions() -> list[str]:
    """Return the instructions of the image, one line each."""
    lines = (line for line in IMAGE.splitlines() if line.strip() and not line.startswith("#"))
    return re.sub(r"\\\n\s*", "", "\n".join(lines)).splitlines()


@pytest.mark.processes
def test_the_compose_file_fits_the_specification() -> None:
    command = [sys.executable, "-m", "check_jsonschema", "--builtin-schema", "vendor.compose-spec", str(COMPOSE)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.root
@pytest.mark.parametrize(("given", "expected"), [("", "off"), ("auto", "auto")])
def test_docker_compose_accepts_the_file_and_passes_tls_on(given: str, expected: str) -> None:
    """Check the file with docker compose itself, if it is installed. The Docker engine need not run."""
    program = ["docker-compose"] if shutil.which("docker-compose") else ["docker", "compose"]
    if (
        not shutil.which(program[0])
        or subprocess.run([*program, "version"], capture_output=True, check=False).returncode
    ):
        pytest.skip("docker compose is not installed")
    command = [*program, "-f", str(COMPOSE), "config", "--format", "json"]
    environ = os.environ | {"PEERCRON_TLS": given}
    result = subprocess.run(command, env=environ, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    services = json.loads(result.stdout)["services"].values()
    assert [service["environment"]["PEERCRON_TLS"] for service in services] == [expected] * 3


def test_three_nodes_name_each_other(compose: dict[str, Any]) -> None:
    services = compose["services"]
    assert set(services) == {"a", "b", "c"}
    for name, service in services.items():
        environment = service["environment"]
        assert environment["PEERCRON_PEERS"].split(",") == [f"{peer}:7400" for peer in services]
        assert environment["PEERCRON_SELF"] == f"{name}:7400"
        assert service["hostname"] == name
        assert service["volumes"] == [f"{name}:/data"]
        assert name in compose["volumes"]


def test_the_nodes_have_a_secret_and_a_health_check(compose: dict[str, Any]) -> None:
    for service in compose["services"].values():
        (secret,) = service["secrets"]
        assert service["environment"]["PEERCRON_SECRET_FILE"] == f"/run/secrets/{secret}"
        assert "/readyz" in service["healthcheck"]["test"][-1]
    assert compose["secrets"] == {"peercron": {"file": "./secret"}}


def test_a_new_cluster_starts_closed_and_commands_in_the_containers_have_the_token(compose: dict[str, Any]) -> None:
    for service in compose["services"].values():
        environment = service["environment"]
        assert environment["PEERCRON_FIRST_TOKEN"] == environment["PEERCRON_TOKEN_FILE"] == "/data/first.token"


def test_http_is_published_to_this_machine_only(compose: dict[str, Any]) -> None:
    ports = [port for service in compose["services"].values() for port in service["ports"]]
    assert len(set(ports)) == 3
    assert all(re.fullmatch(r"127\.0\.0\.1:\d+:8400", port) for port in ports)


def test_the_image_is_built_from_existing_files(compose: dict[str, Any]) -> None:
    words = [line.split() for line in instructions()]
    assert {word[0] for word in words} <= INSTRUCTIONS
    copied = [source for word in words if word[0] == "COPY" and "--from" not in word[1] for source in word[1:-1]]
    assert copied
    assert all((ROOT / source).exists() for source in copied)
    for service in compose["services"].values():
        build = service["build"]
        assert (COMPOSE.parent / build["context"]).resolve() == ROOT
        assert (ROOT / build["dockerfile"]) == FOLDER / "Containerfile"


def test_copied_files_are_not_ignored() -> None:
    ignored = (FOLDER / "Containerfile.dockerignore").read_text(encoding="utf-8").splitlines()
    assert {line[1:] for line in ignored if line.startswith("!")} == {
        "pyproject.toml",
        "README.md",
        "LICENSE",
        "peercron",
    }


def test_the_image_does_not_run_as_root() -> None:
    lines = instructions()
    (user,) = (i for i, line in enumerate(lines) if line.startswith("USER "))
    assert lines[user] == "USER 10001"
    assert user > max(i for i, line in enumerate(lines) if line.startswith("RUN "))
    assert 'ENTRYPOINT ["python", "-m", "peercron"]' in lines


def test_any_user_with_group_0_can_write_the_data_of_the_image() -> None:
    assert "install -d -o 10001 -g 0 -m 0770 /data" in IMAGE


def test_every_environment_variable_exists(compose: dict[str, Any]) -> None:
    used = set(re.findall(r"\bPEERCRON_\w+", IMAGE + COMPOSE.read_text(encoding="utf-8")))
    assert used >= {"PEERCRON_PEERS", "PEERCRON_DATA_DIR"}
    assert used <= {field.variable for field in FIELDS} | {"PEERCRON_TOKEN_FILE"}
