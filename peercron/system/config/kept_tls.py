"""Remembers in a member's data directory whether it uses TLS, for the starts without `--tls` and `--tls-cert`."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Final

from peercron.system.host.locked_directory import LockedDirectory

#: An empty file that exists while the node uses TLS.
MARK: Final = "uses-tls"


def kept_tls(data_dir: Path) -> str:
    """Return "auto" if the member ran last with TLS, or else "off". Returns "" if it belongs to no cluster yet."""
    try:
        is_member = json.loads((data_dir / "identity.json").read_bytes())["cluster"]
    except OSError:
        is_member = False
    except (ValueError, KeyError, TypeError):  # the start repairs a damaged identity, or refuses it
        is_member = True
    if not is_member:
        return ""
    return "auto" if os.path.lexists(data_dir / MARK) else "off"


def keep_tls(data_dir: LockedDirectory, *, uses_tls: bool) -> None:
    """Store the setting before a start, and so before a new node becomes a member. Raises DataDirError."""
    if uses_tls and data_dir.read_note(MARK) is None:
        data_dir.write_note(MARK, "")
    elif not kept_tls(data_dir.path):
        forget_tls(data_dir.path, uses_tls=uses_tls)


def forget_tls(data_dir: Path, *, uses_tls: bool) -> None:
    """Store that a node has started without TLS, if it has. A start that fails must not turn a member's TLS off."""
    if not uses_tls and os.path.lexists(data_dir / MARK):
        os.unlink(data_dir / MARK)
