"""The operating system: nodes need Linux, while applications and clients also work on macOS and Windows."""

from __future__ import annotations

import sys

from peercron.errors import ConfigError, Problem


def is_linux() -> bool:
    return sys.platform == "linux"


def system_name() -> str:
    return {"darwin": "macOS", "win32": "Windows", "linux": "Linux"}.get(sys.platform, sys.platform)


def require_linux(what: str, or_else: str = "") -> None:
    """Raise ConfigError on other systems. `or_else` is a further remedy."""
    if not is_linux():
        where = "in WSL 2 or a container" if system_name() == "Windows" else "in a container"
        advice = f"run it {where}, or {or_else}" if or_else else f"run it {where}"
        raise ConfigError([Problem(what, f"needs Linux, and this is {system_name()}: {advice}")])
