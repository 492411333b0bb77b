"""Remembers in a member's data directory whether its cluster has `--tls auto`, for the starts without that setting."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Final

from peercron.system.host.locked_directory import LockedDirectory

#: An empty file that exists while the node has `--tls auto`.
MARK: Final = "tls-auto"


def kept_tls(data_dir: Path) -> str:
    """Return "auto" or "off", as at the last start of the member. Returns "" if the node belongs to no cluster yet."""
    try:
        is_member = json.loads((data_dir / "identity.json").read_bytes())["cluster"]
    except OSError:
        is_member = False
    except (ValueError, KeyError, TypeError):  # the start repairs a damaged identity, or refuses it
        is_member = True
    if not is_member:
        return ""
    return "auto" if os.path.lexists(data_dir / MARK) else "off"


def keep_tls(data_dir: LockedDirectory, tls: str) -> None:
    """Store the setting. Call this before the node becomes a member. Raises DataDirError."""
    is_marked = data_dir.read_note(MARK) is not None
    if tls == "auto" and not is_marked:
        data_dir.write_note(MARK, "")
    elif tls != "auto" and is_marked:
        data_dir.remove_note(MARK)
