"""Makes fresh Debian systems, from the mirror that this machine uses."""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
from pathlib import Path

from tests.deploy.lan import check

#: The code name of each release.
RELEASES = {11: "bullseye", 12: "bookworm", 13: "trixie"}
BASE_PACKAGES = ("systemd", "dbus", "sudo", "ca-certificates", "iproute2", "procps")
#: If this variable names a folder, the systems are kept there for the next run.
KEPT_IN = "PEERCRON_TEST_SYSTEMS"


def mirror() -> str:
    release = re.search(r"(?m)^VERSION_CODENAME=(\w+)", Path("/etc/os-release").read_text())[1]
    return check("apt-get", "indextargets", "--format", "$(REPO_URI)", f"Codename: {release}").split()[0]


def fresh_debian(scratch: Path, release: int, *packages: str) -> Path:
    """Return the root folder of a system with these packages. Tests only read it, and share it through `scratch`."""
    wanted = ",".join(sorted({*BASE_PACKAGES, *packages}))
    folder = Path(
        os.environ.get(KEPT_IN, scratch), f"debian-{release}-{hashlib.sha256(wanted.encode()).hexdigest()[:8]}"
    )
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "root").exists():
            check("rm", "-rf", "--one-file-system", folder / "new")
            options = ("--mode=root", "--variant=minbase", f"--include={wanted}", "--dpkgopt=force-unsafe-io")
            check("unshare", "--mount", "mmdebstrap", *options, RELEASES[release], folder / "new", mirror())
            (folder / "new").rename(folder / "root")
    return folder / "root"
