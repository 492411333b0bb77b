"""Tells which releases of peercron, and of the libraries that a node imports late, are on the disk."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

#: The distributions of the HTTP server and client, as the names of their metadata begin.
LIBRARIES: Final = ("aiohappyeyeballs-", "aiohttp-", "aiosignal-", "attrs-", "frozenlist-", "idna-", "multidict-",
                    "prometheus_client-", "propcache-", "yarl-")  # fmt: skip
#: The packages of which a node may import modules late.
PACKAGES: Final = ("peercron", *(name.removesuffix("-").replace("attrs", "attr") for name in LIBRARIES))
VERSION_FILE: Final = Path(__file__).parents[2] / "version.py"


def installed() -> tuple[str, ...]:
    """Return texts that change if one of the releases is replaced or deleted. A new copy of the same has the same."""
    found = set()
    with suppress(FileNotFoundError, NotADirectoryError):
        found.add(VERSION_FILE.read_text(encoding="utf-8"))
    for folder in filter(os.path.isabs, sys.path):
        with suppress(FileNotFoundError, NotADirectoryError, PermissionError):
            found.update(name for name in os.listdir(folder) if name.startswith(LIBRARIES) and name.endswith("-info"))
    return tuple(sorted(found))


#: The releases with which this process has started.
AT_START: Final = installed()
