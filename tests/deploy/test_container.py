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
NODES = ("a", "b", "c")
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
@pytest.mark.parametrize("given", ["", "auto", "off"])
def test_docker_compose_gives_each_node_its_volume_and_leaves_tls_to_the_node_by_default(given: str) -> None:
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
    for name in NODES:
        service = json.loads(result.stdout)["services"][name]
        assert service["environment"]["PEERCRON_TLS"] == given
        mounts = {each["target"]: (each["type"], each.get("source")) for each in service["volumes"]}
        assert mounts.get("/data") == ("volume", name), mounts


@pytest.fixture(scope="module")
def nodes(compose: dict[str, Any]) -> list[dict[str, Any]]:
    assert set(compose["services"]) == {*NODES, "setup"}
    return [compose["services"][name] for name in NODES]


def test_three_nodes_name_each_other(nodes: list[dict[str, Any]]) -> None:
    for name, service in zip(NODES, nodes, strict=True):
        environment = service["environment"]
        assert environment["PEERCRON_PEERS"].split(",") == [f"{peer}:7400" for peer in NODES]
        assert environment["PEERCRON_SELF"] == f"{name}:7400"
        assert service["hostname"] == name


def test_the_nodes_wait_for_their_copy_of_the_secret_and_have_a_health_check(
    compose: dict[str, Any], nodes: list[dict[str, Any]]
) -> None:
    for service in nodes:
        assert service["environment"]["PEERCRON_SECRET_FILE"] == compose["services"]["setup"]["entrypoint"][-1]
        assert service["depends_on"] == {"setup": {"condition": "service_completed_successfully"}}
        assert "/readyz" in service["healthcheck"]["test"][-1]
    assert compose["secrets"] == {"peercron": {"file": "./secret"}}


def test_a_new_cluster_starts_closed_and_commands_in_the_containers_have_the_token(nodes: list[dict[str, Any]]) -> None:
    assert "PEERCRON_FIRST_TOKEN=/data/first.token" in " ".join(instructions()).split()
    assert {service["environment"]["PEERCRON_TOKEN_FILE"] for service in nodes} == {"/data/first.token"}


def test_http_is_published_to_this_machine_only(nodes: list[dict[str, Any]]) -> None:
    ports = [port for service in nodes for port in service["ports"]]
    assert len(set(ports)) == 3
    assert all(re.fullmatch(r"127\.0\.0\.1:\d+:8400", port) for port in ports)


def test_the_image_is_built_from_existing_files(compose: dict[str, Any]) -> None:
    words = [line.split() for line in instructions()]
    assert {word[0] for word in words} <= INSTRUCTIONS
    copied = [source for word in words if word[0] == "COPY" and "--from" not in word[1] for source in word[1:-1]]
    assert copied
    assert all((ROOT / source).exists() for source in copied)
    build = compose["services"]["setup"]["build"]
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
