"""Installs the programs of requirements.txt at their first use."""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
from pathlib import Path

SOURCES = Path(__file__).parent
TOOLS = Path(sys.prefix) / "share/peercron-openapi-tools"


def installed() -> Path:
    """Return the folder that has the programs."""
    TOOLS.mkdir(parents=True, exist_ok=True)
    wanted, stamp = SOURCES / "requirements.txt", TOOLS / "installed"
    with (TOOLS / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists() or stamp.read_bytes() != wanted.read_bytes():
            subprocess.run([sys.executable, "-m", "venv", TOOLS], check=True)
            variables = os.environ | {"PIP_CONSTRAINT": os.devnull}
            subprocess.run([TOOLS / "bin/pip", "install", "-q", "-r", wanted], env=variables, check=True, timeout=600)
            stamp.write_bytes(wanted.read_bytes())
    return TOOLS / "bin"
