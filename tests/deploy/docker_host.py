"""Boots a Debian 13 host with Docker's own daemon. It has no network, so it gets a stand-in for the base image."""

from __future__ import annotations

import re
import shutil
import subprocess
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.deploy.debian import fresh_debian
from tests.deploy.lan import check
from tests.deploy.systemd_host import Host, boot
from tests.style.project_tools import ROOT

PACKAGES = ("docker.io", "docker-cli", "docker-compose", "docker-buildx")
CONTAINERFILE = ROOT / "deploy/container/Containerfile"
#: The name of the base image, and its version of Python.
BASE, PYTHON = re.search(r"(?m)^FROM (python:([\d.]+)\S*)", CONTAINERFILE.read_text()).groups()
#: Stands in for PyPI, only for `pip wheel`. So the last stage of the image must have all that it installs.
PIP_CONF = "[wheel]\nno-index = true\nfind-links = /usr/local/share/wheels\n"


def python_with_wheels(folder: Path) -> Path:
    """Make the /usr/local of the stand-in: Python from conda-forge, and the wheels that pip would download."""
    options = ("--yes", "--override-channels", "--channel", "conda-forge", "--copy", "--relocate-prefix", "/usr/local")
    check("micromamba", "create", *options, "--prefix", folder, f"python={PYTHON}", "pip")
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    needs = (*project["project"]["dependencies"], *project["build-system"]["requires"])
    options = ("--constraint", ROOT / ".ci/constraints.txt", "--wheel-dir", folder / "share/wheels")
    check(folder / "bin/python", "-I", "-m", "pip", "wheel", *options, *needs)
    (folder / "pip.conf").write_text(PIP_CONF)
    return folder


def import_base_image(host: Host, debian: Path, python: Path) -> None:
    archive = host.path("/var/lib/docker/base.tar")
    check("tar", "-cf", archive, "-C", debian, "--exclude=./usr/local", ".")
    check("tar", "-rf", archive, "-C", python, "--transform", r"flags=rh;s,^\.,./usr/local,", ".")
    host.run(f"docker import /var/lib/docker/base.tar {BASE} && rm /var/lib/docker/base.tar")


@contextmanager
def docker_host(scratch: Path) -> Iterator[Host]:
    """Boot the host. Its user `ops` may use Docker. The host and the stand-in have the same Python in /usr/local."""
    system, images = fresh_debian(scratch, 13, *PACKAGES), scratch / "images"
    python = python_with_wheels(scratch / "python")
    images.mkdir()
    try:
        with boot("docker_host.sh", scratch / "docker", system, images, python) as host:
            host.run("systemctl start dbus docker && useradd --create-home --groups docker ops")
            import_base_image(host, fresh_debian(scratch, 13), python)
            yield host
    finally:
        for folder in (images, python):
            shutil.rmtree(folder)


def check_out(host: Host, folder: str) -> None:
    """Give `ops` a copy of the files of this checkout that Git does not ignore."""
    with TemporaryDirectory() as empty:  # the scripts in .ci test a copy that is no repository
        check("git", "init", "--bare", empty)
        git = ("git", "-C", ROOT, "--git-dir", empty, "--work-tree", ROOT)
        names = check(*git, "ls-files", "-z", "--others", "--exclude-standard")
    pack = ("tar", "-cf", host.path("/tmp/checkout.tar"), "-C", ROOT, "--ignore-failed-read", "--null", "-T", "-")
    subprocess.run(pack, input=names, text=True, check=True)
    host.run(f"mkdir {folder} && tar -xf /tmp/checkout.tar -C {folder} && chown -R ops: {folder}")
