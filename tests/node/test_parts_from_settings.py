"""A node gets its clock, connections, disks, processes and history as its settings say."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import pytest

from peercron.clock import ManualClock, SystemClock
from peercron.consensus.file_operations import FolderDisk
from peercron.execution.interfaces import ExecutionConfig
from peercron.formats.wire.frames import Credentials, secret_key
from peercron.node import injected_dependencies
from peercron.node.data_dir.data_dir import DataDir, Identity
from peercron.node.history.history_file import Retention
from peercron.node.injected_dependencies import NodeDependencies
from peercron.system.config.settings import load

A = "127.0.0.1:1"


def test_the_connections_to_other_members_are_protected_by_the_secret(monkeypatch: pytest.MonkeyPatch) -> None:
    settings = load({"peers": A, "self": A}, {"PEERCRON_SECRET": "a-secret-of-good-length"})
    rng, certificates, listener, admission = (cast("Any", name) for name in ("rng", "certificates", "node", "members"))
    dependencies = NodeDependencies(settings, rng=rng, certificates=certificates)
    monkeypatch.setattr(injected_dependencies, "Transport", lambda *values, **more: (*values, more))
    assert dependencies.network(Identity("peercron-x", "a", "born", A, ("a",), 1), listener, admission) == (
        Credentials("a", "peercron-x", secret_key(b"a-secret-of-good-length"), "born", A, 1),
        {},
        "node",
        {"admission": "members", "rng": "rng", "certificates": "certificates", "senders": None},
    )


def test_a_simulator_gives_the_node_its_clock() -> None:
    settings, clock = load({"peers": A, "self": A}, {}), ManualClock()
    assert NodeDependencies(settings, clock=clock).clock is clock
    assert isinstance(NodeDependencies(settings).clock, SystemClock)


def test_every_new_member_gets_another_id() -> None:
    dependencies = NodeDependencies(load({"peers": A, "self": A}, {}))
    ids = {dependencies.fresh_id() for _ in range(100)}
    assert len(ids) == 100
    assert {len(each) for each in ids} == {16}


@pytest.mark.parametrize(("durability", "durable"), [("fsync", True), ("memory", False)])
def test_the_log_and_the_slices_are_as_durable_as_the_settings_say(
    tmp_path: Path, durability: str, *, durable: bool
) -> None:
    settings = load({"peers": A, "self": A, "durability": durability, "data_dir": str(tmp_path)}, {})
    dependencies = NodeDependencies(settings)
    for disk in (dependencies.disk(), dependencies.slice_disk()):
        assert isinstance(disk, FolderDisk)
        assert disk._durable is durable
        disk.close()


def test_without_a_secret_the_node_signs_credentials_with_a_key_of_its_own(tmp_path: Path) -> None:
    keys = []
    for secret in ("a-secret-of-good-length", ""):
        dependencies = NodeDependencies(load({"peers": A, "self": A}, {"PEERCRON_SECRET": secret} if secret else {}))
        keys.append(dependencies.credential_key(DataDir(tmp_path / f"data{len(secret)}")))
    assert keys[0] == b"a-secret-of-good-length"
    assert len(keys[1]) >= 16


@pytest.mark.parametrize(("runs_max", "running_max"), [(1, 513), (512, 1_024), (8_192, 8_192)])
def test_attempts_run_as_the_settings_say(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, runs_max: int, running_max: int
) -> None:
    """`running_max` also counts attempts that the node starts without the leader, in mode slice."""
    settings = replace(
        load({"peers": A, "self": A, "name": "n1", "data_dir": str(tmp_path)}, {}),
        runs_max=runs_max,
        imports=("shop",),
        import_env=("SHOP_*",),
        tls_ca=tmp_path / "ca.pem",
        output_bytes_max=70_000_000,
    )
    monkeypatch.setattr(injected_dependencies, "Supervisor", lambda config, *_: config)
    ignore: Any = None
    assert NodeDependencies(settings).executor(ignore, ignore) == ExecutionConfig(
        tmp_path, "n1", ("shop",), ("SHOP_*",), tmp_path / "ca.pem", running_max, 70_000_000, proxy=settings.proxy
    )


def test_the_history_is_kept_as_the_settings_say(tmp_path: Path) -> None:
    flags = {"keep_history": "2d", "history_max": "70MB", "durability": "memory", "data_dir": str(tmp_path)}
    file = NodeDependencies(load({"peers": A, "self": A} | flags, {})).history_file(
        Identity("peercron-x", "a", "born", A, ("a",), 1)
    )
    assert file is not None
    assert file.path == tmp_path / "history" / "runs.db"
    assert file.retention == Retention(2 * 86_400_000, 70_000_000)
    assert not file._durable
