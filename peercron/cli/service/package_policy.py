"""Obeys policy-rc.d, by which the administrator of a Debian host forbids packages to start and stop services."""

from __future__ import annotations

import os
from typing import Final

from peercron.cli.output import print_line
from peercron.cli.service.host import Host

POLICY: Final = "/usr/sbin/policy-rc.d"
#: Like deb-systemd-invoke, take no other status for a refusal.
FORBIDDEN: Final = 101


def permits(host: Host, unit: str, action: str) -> bool:
    """Return whether this command may do `systemctl ACTION UNIT`, and say so if not. The policy binds only packages."""
    if "DPKG_MAINTSCRIPT_PACKAGE" not in os.environ or host.attempt(POLICY, unit, action).returncode != FORBIDDEN:
        return True
    print_line(f"{POLICY} forbids to {action} {unit}; if it runs, do that later: sudo systemctl {action} {unit}")
    return False
