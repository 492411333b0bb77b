"""Tells this machine from its clones, in a way that a reboot does not change, and one boot from the next."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path

#: `addr_assign_type` of a MAC address that the hardware or the hypervisor has given to the device.
PERMANENT = "0"


def machine_identity(root: Path = Path("/")) -> str:
    """Return the machine ID and the MAC addresses of the hardware, or "" if either is unknown, as in most containers.

    The machine ID alone is not enough, because a cloned disk often keeps it.
    """
    machine_id = _read(root / "etc/machine-id")
    devices = [link.parent for link in root.glob("sys/class/net/*/device")]
    addresses = {_read(each / "address") for each in devices if _read(each / "addr_assign_type") == PERMANENT} - {""}
    return " ".join([machine_id, *sorted(addresses)]) if machine_id and addresses else ""


def boot_id() -> str:
    """Return the random id that the kernel has made at this boot, or "" if it is unknown."""
    return _read(Path("/proc/sys/kernel/random/boot_id"))


def own_account() -> str:
    """Return this process's user id, "@", and a digest of the boot and the host name. Returns "" if that is unknown.

    The host name tells containers apart, which share the boot.
    """
    if not (boot := boot_id()):
        return ""
    return f"{os.geteuid()}@{hashlib.blake2b(os.fsencode(boot + os.uname().nodename), digest_size=8).hexdigest()}"


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="ascii", errors="replace").strip()
    except OSError:
        return ""
