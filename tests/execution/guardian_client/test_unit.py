"""The node uses the guardian's systemd unit only if jobs keep their sandbox, environment and credentials."""

from __future__ import annotations

import asyncio
import math
import os
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from peercron.clock import SystemClock
from peercron.core.model.task_kinds import CommandTask, EnvEntry, SecretSource
from peercron.errors import ConfigError
from peercron.execution import reasons
from peercron.execution.guardian import activation
from peercron.execution.guardian_client import unit as guardian_unit
from peercron.execution.guardian_client.restart import GuardianNotStarted
from peercron.execution.host_processes import find_process
from peercron.execution.interfaces import ExecutionConfig
from peercron.execution.supervisor import Supervisor
from tests.execution.conftest import Harness

ROOT = Path(__file__).resolve().parents[3]
NODE, GUARDIAN = "peercron.service", "peercron-guardian@.service"
CONFIG = ExecutionConfig(Path("/data"), "a", guardian_socket=Path("/run/peercron-guardian.socket"))


@pytest.fixture
def units(tmp_path, monkeypatch) -> Path:
    folder = Path(shutil.copytree(ROOT / "deploy" / "systemd", tmp_path / "units"))
    monkeypatch.setattr(guardian_unit, "UNIT_FOLDERS", (str(folder),))
    monkeypatch.setattr(guardian_unit, "_own_unit", lambda: NODE)
    return folder


def drop_in(units: Path, unit: str, text: str) -> None:
    (units / f"{unit}.d").mkdir()
    (units / f"{unit}.d" / "own.conf").write_text(f"[Unit]\nAfter=x.mount\n[Service]\n{text}\n")


@pytest.mark.parametrize(
    ("node", "guardian"),
    [
        ("", ""),
        ("Environment=A=1\nLoadCredential=db:/etc/db\nExecStart=\nExecStart=/bin/x \\\n --y=1\n#User=root", ""),
        ("ReadWritePaths=/a  /b\nMemoryMax=1G", "ReadWritePaths = /a /b\nMemoryMax=8G\nPrivateTmp=yes"),
        [(ROOT / "deploy/systemd/jobs-unconfined.conf").read_text()] * 2,
    ],
)
def test_the_unit_is_used_if_it_has_the_settings_of_the_node(units, node, guardian) -> None:
    drop_in(units, NODE, node)
    drop_in(units, GUARDIAN, guardian)
    assert guardian_unit.checked(CONFIG) == CONFIG


@pytest.mark.parametrize(
    "line", ["User=root", "InaccessiblePaths=/srv", "MemoryMax=1G", "CPUWeight=20", "ExecPaths=/a"]
)
def test_jobs_stay_in_the_node_s_unit_if_only_it_has_a_drop_in(units, caplog, line) -> None:
    drop_in(units, NODE, line)
    config = guardian_unit.checked(CONFIG)
    assert (config.guardian_socket, config.guardian_outlives_node) == (None, False)
    (record,) = caplog.records
    assert f"{GUARDIAN} lacks {line.partition('=')[0]}= of {units}/{NODE}.d/own.conf; copy" in record.reason


def test_jobs_stay_in_the_node_s_unit_if_the_other_is_missing(units, caplog) -> None:
    (units / GUARDIAN).unlink()
    assert guardian_unit.checked(CONFIG).guardian_socket is None
    assert "is not installed" in caplog.records[0].reason


def test_the_node_does_not_start_if_neither_unit_has_all_settings(units) -> None:
    drop_in(units, NODE, "InaccessiblePaths=/a")
    drop_in(units, GUARDIAN, "InaccessiblePaths=/b")
    with pytest.raises(ConfigError, match="lacks InaccessiblePaths="):
        guardian_unit.checked(CONFIG)


@pytest.mark.usefixtures("units")
def test_jobs_get_a_copy_of_a_ca_that_is_a_credential(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path / "units"))
    (ca := tmp_path / "units" / "ca").write_text("certificate")
    copy = guardian_unit.checked(ExecutionConfig(tmp_path, "a", ca=ca, guardian_socket=CONFIG.guardian_socket)).ca
    assert (copy.parent, copy.read_text()) == (tmp_path, "certificate")


def test_the_unit_serves_only_its_own_user_and_a_directory_that_it_can_write(tmp_path) -> None:
    assert activation._problem(os.geteuid(), {"data_dir": str(tmp_path)}) == ""
    assert "the same User=" in activation._problem(os.geteuid() + 1, {"data_dir": str(tmp_path)})
    assert "ReadWritePaths=" in activation._problem(os.geteuid(), {"data_dir": str(tmp_path / "missing")})


def activate(listener: socket.socket) -> tuple[subprocess.Popen[bytes], socket.socket]:
    """Do what systemd does for a connection. Like systemd, the caller keeps a copy of the connection."""
    connection, _ = listener.accept()
    command = ["sh", "-c", 'exec "$0" -m peercron.execution.guardian.activation 3<&0 </dev/null', sys.executable]
    return subprocess.Popen(command, stdin=connection.fileno(), env={}, cwd=ROOT), connection


@pytest.mark.processes
async def test_a_guardian_in_its_own_unit_has_the_node_s_variables_and_ends_on_sigterm(tmp_path, monkeypatch) -> None:
    (credentials := tmp_path / "credentials").mkdir()
    (credentials / "db").write_text("pass\n")
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(credentials))
    monkeypatch.setenv("SHOP", "7")
    monkeypatch.chdir(tmp_path)
    node = Harness(tmp_path)
    config = ExecutionConfig(node.data_dir, "a", guardian_socket=Path("unit.socket"))
    node.supervisor = Supervisor(config, SystemClock(), node.on_started, node.on_finished)
    with pytest.raises(GuardianNotStarted, match=r"systemctl status unit\.socket"):
        await node.supervisor.start()
    with socket.create_server("unit.socket", family=socket.AF_UNIX) as listener:
        listener.settimeout(20)
        (unit, connection), _ = await asyncio.gather(asyncio.to_thread(activate, listener), node.supervisor.start())
    with connection, unit:
        try:
            assert find_process(node.supervisor.guardian_pid).parent == unit.pid
            shutil.rmtree(credentials)
            node.supervisor.set_lease(math.inf, math.inf)
            env = (EnvEntry("A", SecretSource("env"), "SHOP"), EnvEntry("B", SecretSource("credential"), "db"))
            assert (await node.run(CommandTask(shell="echo $A ${B%ss}", env=env))).output_tail == "7 pa\n"
            key = node.launch("echo $$ > a; exec sleep 60")
            node.supervisor.extend(*key, 60)
            await node.process("a")
            unit.send_signal(signal.SIGTERM)
            assert (await node.result(key)).reason == reasons.NODE_STOPPED
        finally:
            await node.close()


@pytest.mark.processes
async def test_the_main_process_of_the_unit_outlives_its_guardian_until_the_jobs_have_ended(tmp_path, monkeypatch):
    """systemd kills the unit's other processes when this one ends. So it must end neither too early nor never."""
    assert "ExitType=" not in (ROOT / "deploy/systemd/peercron-guardian@.service").read_text()
    monkeypatch.chdir(tmp_path)
    node = Harness(tmp_path)
    config = ExecutionConfig(node.data_dir, "a", guardian_socket=Path("unit.socket"))
    node.supervisor = Supervisor(config, SystemClock(), node.on_started, node.on_finished)
    with socket.create_server("unit.socket", family=socket.AF_UNIX) as listener:
        listener.settimeout(20)
        (unit, connection), _ = await asyncio.gather(asyncio.to_thread(activate, listener), node.supervisor.start())
    with connection, unit:
        try:
            node.supervisor.set_lease(math.inf, math.inf)
            key = node.launch("trap 'echo $$ > ending' TERM; echo $$ > a; until [ -e go ]; do sleep 0.02; done")
            await node.process("a")
            os.kill(node.supervisor.guardian_pid, signal.SIGKILL)
            await node.process("ending")
            assert unit.poll() is None
            (tmp_path / "go").touch()
            assert (await node.result(key)).reason == reasons.GUARDIAN_DIED
            assert await asyncio.to_thread(unit.wait, 20) == 1
        finally:
            await node.close()


def test_a_worker_runs_jobs_itself_if_only_the_guardian_s_unit_is_unconfined(units, caplog, monkeypatch) -> None:
    monkeypatch.setattr(guardian_unit, "_own_unit", lambda: "peercron-worker.service")
    drop_in(units, GUARDIAN, (ROOT / "deploy/systemd/jobs-unconfined.conf").read_text())
    assert guardian_unit.checked(CONFIG).guardian_socket is None
    assert "copy it to /etc/systemd/system/peercron-worker.service.d/" in caplog.records[0].reason
    (units / f"{GUARDIAN}.d" / "limit.conf").write_text("[Service]\nMemoryMax=1G\n")
    with pytest.raises(ConfigError, match="has User="):  # its jobs would lose the limit
        guardian_unit.checked(CONFIG)
