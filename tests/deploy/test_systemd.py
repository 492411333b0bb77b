"""The systemd units are valid, and use only existing settings."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from peercron.cli.service.unit_files import SHIPPED
from peercron.execution.guardian import activation
from peercron.system.config.fields import FIELDS, WORKER_FIELDS

FOLDER = Path(__file__).resolve().parents[2] / "deploy" / "systemd"
UNIT = (FOLDER / "peercron.service").read_text(encoding="utf-8")
GUARDIAN = (FOLDER / "peercron-guardian@.service").read_text(encoding="utf-8")
SOCKET = (FOLDER / "peercron-guardian.socket").read_text(encoding="utf-8")
PROGRAM = "/opt/peercron/bin/python"
VARIABLE = re.compile(r"^#?(?:Environment=)?(PEERCRON_\w+)=", re.MULTILINE)


def analyze(*arguments: str) -> subprocess.CompletedProcess[str]:
    if shutil.which("systemd-analyze") is None:
        pytest.skip("systemd-analyze is not installed (Debian: systemd)")
    return subprocess.run(["systemd-analyze", *arguments], capture_output=True, text=True, check=False)


def installed(tmp_path: Path, unit: str = UNIT, drop_in: str = "") -> Path:
    """Write the unit as it would be installed, but with the Python that runs this test."""
    path = tmp_path / "peercron.service"
    path.write_text(unit.replace(PROGRAM, sys.executable))
    for other in FOLDER.glob("peercron-*.s*"):
        (tmp_path / other.name).write_text(other.read_text(encoding="utf-8").replace(PROGRAM, sys.executable))
    for name in ("peercron.service.d", "peercron-guardian@.service.d") if drop_in else ():
        (tmp_path / name).mkdir()
        (tmp_path / name / drop_in).write_text((FOLDER / drop_in).read_text(encoding="utf-8"))
    return path


@pytest.mark.root
@pytest.mark.parametrize("drop_in", ["", "jobs-unconfined.conf", "jobs-docker.conf"])
def test_systemd_accepts_the_unit(tmp_path: Path, drop_in: str) -> None:
    installed(tmp_path, drop_in=drop_in)
    result = analyze("verify", *(str(path) for path in tmp_path.iterdir() if path.is_file()))
    assert (result.returncode, result.stderr) == (0, "")


@pytest.mark.root
def test_systemd_would_report_an_error(tmp_path: Path) -> None:
    result = analyze("verify", str(installed(tmp_path, UNIT.replace("WatchdogSec=10", "WatchdogSecs=10"))))
    assert "WatchdogSecs" in result.stderr


def test_the_unit_starts_a_node_that_notifies_systemd() -> None:
    assert f"\nExecStart={PROGRAM} -m peercron node\n" in UNIT
    assert "\nType=notify\n" in UNIT
    assert "\nWatchdogSec=10\n" in UNIT


def test_jobs_get_the_usual_umask_and_a_reload_does_not_restart_the_node() -> None:
    assert "\nUMask=0022\n" in UNIT
    assert "\nExecReload=/bin/kill -HUP $MAINPID\n" in UNIT


def test_jobs_outlive_a_restart_of_the_node_but_not_its_stop() -> None:
    assert "\nRestartKillSignal=SIGUSR2\n" in UNIT
    assert "\nWants=peercron-guardian.socket\n" in UNIT
    assert "\nStopWhenUnneeded=yes\n" in SOCKET
    assert "[Install]" not in SOCKET + GUARDIAN
    links = re.findall(r"^(?:PartOf|BindsTo|Requires|Wants|StopPropagatedFrom)=.*", GUARDIAN, re.MULTILINE)
    assert links == ["PartOf=peercron-guardian.socket"]


def test_the_units_name_the_same_socket_and_an_existing_module() -> None:
    assert re.findall(r"PEERCRON_GUARDIAN_SOCKET=(.*)", UNIT) == re.findall(r"ListenStream=(.*)", SOCKET)
    assert f"\nExecStart={PROGRAM} -I -m {activation.__name__}\n" in GUARDIAN


def test_the_package_has_the_same_units() -> None:
    in_deploy = {path.name: path.read_bytes() for path in FOLDER.iterdir() if path.suffix != ".env"}
    assert {path.name: path.read_bytes() for path in SHIPPED.iterdir()} == in_deploy


def test_a_new_cluster_starts_closed() -> None:
    assert "\nEnvironment=PEERCRON_FIRST_TOKEN=%S/peercron/first.token\n" in UNIT


@pytest.mark.parametrize("suffix", [".service", ".env"])
@pytest.mark.parametrize(("name", "fields"), [("peercron", FIELDS), ("peercron-worker", WORKER_FIELDS)])
def test_every_environment_variable_exists(name, fields, suffix) -> None:
    used = set(VARIABLE.findall((FOLDER / f"{name}{suffix}").read_text(encoding="utf-8")))
    assert used
    assert used <= {field.variable for field in fields}


def test_a_worker_has_the_sandbox_and_the_restart_rules_of_a_node() -> None:
    def rules(unit):
        return [line for line in unit[unit.index("WatchdogSec") :].splitlines() if line and line[0] != "#"]

    assert rules((FOLDER / "peercron-worker.service").read_text(encoding="utf-8")) == rules(UNIT)


def test_the_units_need_no_newer_systemd_than_247_and_deny_no_device() -> None:
    """test_service_under_systemd.py tries them on that version. ProtectClock= implies a list of allowed devices."""
    for path in FOLDER.glob("*.s*"):
        assert not re.findall(r"(?m)^(?:ExitType=|ProtectClock=|Device\w+=|PrivateDevices=|\w.*%d)", path.read_text())


@pytest.mark.processes
@pytest.mark.skipif(not shutil.which("perl"), reason="needs perl")
def test_needrestart_restarts_only_the_units_without_jobs() -> None:
    units = [path.name.replace("@", "@0-1-2") for path in sorted(FOLDER.glob("*.service"))]
    program = """use strict; our %nrconf = (blacklist_rc => [], override_rc => {});
        do shift; die $@ if $@;
        for my $patterns ($nrconf{blacklist_rc}, [keys %{$nrconf{override_rc}}]) {
            print join(" ", grep { my $unit = $_; !grep { $unit =~ /$_/ } @$patterns } @ARGV), "\\n" }"""
    output = subprocess.check_output(["perl", "-e", program, FOLDER / "needrestart.pl", *units], text=True)
    assert output == "peercron-worker.service peercron.service\n" * 2
