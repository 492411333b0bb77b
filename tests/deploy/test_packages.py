"""The parts of the deb and the rpm that need no build: their versions, and the folders of their builds."""

from __future__ import annotations

import itertools
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from packaging.version import Version

import peercron.version
from deploy.packages.build import HERE, package_version
from deploy.packages.man_page import escaped, man_page
from tests.deploy import uutils

pytestmark = pytest.mark.processes


class Package:
    """Does what dpkg does, in a folder that stands for `/`. That host has no systemd."""

    def __init__(self, root: Path) -> None:
        self.root, self.home, self.units = root, root / "usr/lib/peercron", root / "etc/systemd/system"
        self.units.mkdir(parents=True)

    def install(self, build: str) -> None:
        programs = self.home / "package" / "bin"
        shutil.rmtree(programs, ignore_errors=True)
        programs.mkdir(parents=True)
        shutil.copy(shutil.which("sh"), programs / "python3")
        (programs / "peercron").write_text(f'#!/bin/sh\necho {build} "$@"\n')
        (programs / "peercron").chmod(0o755)
        script = (HERE / "hooks.sh").read_text().replace("${prefix}", f"/usr/lib/peercron/{build}")
        for folder in ("/usr/lib/peercron", "/etc/systemd", "/run/systemd"):
            script = script.replace(folder, f"{self.root}{folder}")
        (self.home / "hooks").write_text(script)

    def hook(self, name: str) -> str:
        return subprocess.check_output(["sh", self.home / "hooks", name], text=True, timeout=20)

    def upgrade(self, build: str) -> str:
        self.install(build)
        return self.hook("activate")

    def builds(self) -> list[str]:
        return sorted(path.name for path in self.home.glob("[0-9]*"))


@pytest.fixture(params=["own", pytest.param("uutils", marks=uutils.needs_uutils)])
def package(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Package:
    if request.param == "uutils":
        monkeypatch.setenv("PATH", f"{uutils.FOLDER}:{os.environ['PATH']}")
    package = Package(tmp_path)
    assert package.upgrade("1.0-1") == ""
    return package


def test_an_old_build_keeps_its_files_until_its_last_process_has_ended(package: Package) -> None:
    with subprocess.Popen([package.home / "1.0-1/bin/python3"], stdin=subprocess.PIPE):
        package.upgrade("1.0-10")
        package.upgrade("1.1-1")
        assert package.builds() == ["1.0-1", "1.1-1"]
        assert "echo 1.0-1 " in (package.home / "1.0-1/bin/peercron").read_text()
    package.hook("prune")
    assert package.builds() == ["1.1-1"]
    assert (package.home / "current").resolve().name == "1.1-1"


def test_a_process_without_a_program_does_not_hide_those_of_an_old_build(package: Package) -> None:
    with subprocess.Popen(["true"]) as zombie:  # like a thread of the kernel, it has no readable link `exe`
        os.waitid(os.P_PID, zombie.pid, os.WEXITED | os.WNOWAIT)
        with subprocess.Popen([package.home / "1.0-1/bin/python3"], stdin=subprocess.PIPE):
            (package.home / "current").unlink()
            package.upgrade("1.1-1")
            assert package.builds() == ["1.0-1", "1.1-1"]


def test_the_new_build_upgrades_the_service_and_a_build_in_a_unit_stays(package: Package) -> None:
    (package.units / "peercron-worker.service").write_text(f"ExecStart={package.home}/1.0-1/bin/python3")
    assert package.upgrade("1.1-1") == "1.1-1 service upgrade\n"
    assert package.builds() == ["1.0-1", "1.1-1"]


def test_the_service_of_another_installation_is_left_alone(package: Package) -> None:
    (package.units / "peercron.service").write_text("ExecStart=/opt/peercron/bin/python")
    assert package.upgrade("1.1-1") == ""
    assert package.hook("deactivate") == ""
    assert sorted(path.name for path in package.home.iterdir()) == ["hooks", "package"]


def test_a_reinstallation_replaces_no_file_of_the_build(package: Package) -> None:
    before = (package.home / "1.0-1/bin/python3").stat().st_ino
    package.upgrade("1.0-1")
    assert (package.home / "1.0-1/bin/python3").stat().st_ino == before


@pytest.mark.skipif(not shutil.which("dpkg"), reason="needs dpkg")
def test_dpkg_orders_the_versions_as_pip_does() -> None:
    versions = ["0.5.0.dev0", "0.5.0a1", "0.5.0rc1.dev2", "0.5.0rc1", "0.5.0", "0.5.0.post1", "0.5.1.dev0", "0.10.0"]
    for pair in itertools.pairwise(sorted(versions, key=Version)):
        older, newer = map(package_version, pair)
        subprocess.run(["dpkg", "--compare-versions", f"{older}-2", "lt", f"{newer}-1"], check=True)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--revision", "1/2"], "--revision must be"),
        (["--maintainer", "x"], "NAME <ADDRESS>"),
        ([], "install micromamba, binutils, dpkg or rpm\n"),
        (["--format", "rpm"], "install micromamba, binutils, rpm\n"),
    ],
)
def test_the_build_says_what_it_lacks_before_it_starts(tmp_path: Path, options: list[str], message: str) -> None:
    command = [sys.executable, HERE / "build.py", tmp_path / "out", *options]
    done = subprocess.run(command, env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False)
    assert (done.returncode, message in done.stderr, list(tmp_path.iterdir())) == (2, True, [])


def test_the_deb_needs_no_rpmbuild(tmp_path: Path) -> None:
    for program in ("micromamba", "strip", "dpkg-deb"):
        (tmp_path / program).symlink_to(shutil.which("false"))
    # The tests also run in a checkout without the package.
    copy = shutil.copytree(HERE, tmp_path / "checkout/deploy/packages")
    shutil.copy(HERE.parents[1] / "pyproject.toml", tmp_path / "checkout")
    (tmp_path / "checkout/peercron").mkdir()
    shutil.copy(peercron.version.__file__, tmp_path / "checkout/peercron")
    command = [sys.executable, copy / "build.py", tmp_path / "out"]
    done = subprocess.run(command, env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False)
    assert "cannot build the packages: micromamba create" in done.stderr


def test_the_man_page_has_each_command_with_its_options_and_examples() -> None:
    section = man_page().partition(f".SS {escaped('peercron service install')}\n")[2].partition(".SS")[0]
    assert f".TP\n\\fB{escaped('--dry-run')}\\fR\n" in section
    assert f"\n{escaped('  sudo peercron service install --worker --addr a,b,c --token-file -')}\n" in section
    assert escaped(".a \\n --b '…'") == r"\&.a \en \-\-b \(aq\[u2026]\(aq"
