"""Boots hosts that have this checkout in a virtual environment, on this machine's system or on a release of Debian.

A test that takes the fixture `system` runs on each of SYSTEMS:

    def test_something(system, tmp_path):
        with service_host(system, tmp_path / "host") as host:
            install(host, system.download("cron"))
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import sys
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.deploy.debian import KEPT_IN, RELEASES, fresh_debian
from tests.deploy.lan import check
from tests.deploy.systemd_host import VARIABLES, Host, boot, execute, require_hosts

REPOSITORY = Path(__file__).resolve().parents[2]
#: Debian 11, 12 and 13 have systemd 247, 252 and 257.
DEBIANS = [
    pytest.param(release, id=f"debian{release}", marks=[pytest.mark.exhaustive, pytest.mark.timeout(1800)])
    for release in RELEASES
]
SYSTEMS = [pytest.param(None, id="own"), *DEBIANS]


@dataclass(frozen=True)
class System:
    root: Path
    scratch: Path

    @property
    def is_own(self) -> bool:
        return self.root == Path("/")

    def download(self, *packages: str) -> Path:
        """Return a folder with these packages, and with all that they need on this system. Hosts reach no mirror."""
        cache = self.scratch / f"apt-{self.root.parent.name}"
        folder = cache / "+".join(packages)
        if folder.exists():
            return folder
        folders = {"Dir::Cache": cache, "Dir::Cache::Archives": cache / "new"}
        if not self.is_own:
            folders |= {
                "Dir::State::Lists": cache / "lists",
                "Dir::State::Status": self.root / "var/lib/dpkg/status",
                "Dir::Etc::SourceList": self.root / "etc/apt/sources.list",
                "Dir::Etc::SourceParts": self.root / "etc/apt/sources.list.d",
                "Dir::Etc::TrustedParts": self.root / "etc/apt/trusted.gpg.d",
            }
        for name in ("new", "lists"):
            (cache / name / "partial").mkdir(parents=True, exist_ok=True)
        apt = ("apt-get", "-oDebug::NoLocking=1", *(f"-o{name}={path}" for name, path in folders.items()))
        if not self.is_own:
            check(*apt, "update")
        options = ("--yes", "--download-only", "--reinstall", "--no-install-recommends", "--no-remove")
        done = execute([*apt, "install", *options, *packages])
        if self.is_own and done.returncode:  # as when this machine has another mail program
            pytest.skip(f"apt-get cannot download {', '.join(packages)} for this machine: {done.stderr}")
        assert done.returncode == 0, done.stdout + done.stderr
        return (cache / "new").rename(folder)


def system_of(release: int | None, scratch: Path) -> System:
    """Return a fresh system of a release of Debian, or for None that of this machine."""
    if release is not None:
        require_hosts("mmdebstrap", "micromamba", "strip")
        return System(fresh_debian(scratch, release), scratch)
    require_hosts("/lib/systemd/systemd", "apt-get")
    if {path.stat().st_dev for path in (REPOSITORY, Path(sys.prefix))} != {Path("/").stat().st_dev}:
        pytest.skip("the repository and Python must be on the root file system")
    return System(Path("/"), scratch)


def _portable_python(scratch: Path) -> Path:
    """Return the Python of the deb. That of Debian 11 is too old, and this machine's needs a newer glibc."""
    wanted = (REPOSITORY / ".ci/constraints.txt").read_bytes()
    folder = Path(os.environ.get(KEPT_IN, scratch), f"python-{hashlib.sha256(wanted).hexdigest()[:8]}")
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "root").exists():
            check(sys.executable, REPOSITORY / "deploy/packages/build.py", "--format", "deb", folder)
            check("dpkg-deb", "--extract", max(folder.glob("*.deb")), folder / "new")
            (folder / "new").rename(folder / "root")
    return folder / "root/usr/lib/peercron/package/bin/python"


def service_host(
    system: System, folder: Path, environment: str = "/opt/peercron", **variables: str
) -> AbstractContextManager[Host]:
    """Boot a host on which `ENVIRONMENT/bin/peercron service install` works. Its name is cronhost."""
    python = sys.executable if system.is_own else _portable_python(system.scratch)
    arguments = (REPOSITORY, python, environment, system.root)
    variables = {"PATH": f"/usr/local/bin:{VARIABLES['PATH']}", **variables}
    return boot("service_host.sh", folder, *arguments, variables=variables)


def install(host: Host, packages: Path) -> None:
    """Install the result of `System.download`, and start no service. The files stay in /packages of the host."""
    for path in packages.glob("*.deb"):
        host.path("/packages").mkdir(exist_ok=True)
        shutil.copy(path, host.path("/packages"))
    host.run("install /dev/stdin /usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n")
    names = " ".join(f"/packages/{path.name}" for path in packages.glob("*.deb"))
    host.run("debconf-set-selections", "man-db man-db/auto-update boolean false\n")
    host.run(f"rm -f /var/lib/man-db/auto-update; apt-get install --yes --no-install-recommends {names}")
    host.run("rm /usr/sbin/policy-rc.d")
