"""Certificate authorities that a single HTTP task or health check trusts, besides those of the host."""

from __future__ import annotations

import os
import ssl
from functools import lru_cache
from typing import Final

#: Maximum number of CA files whose TLS contexts are cached. Health checks need their context every few seconds.
FILES_KEPT: Final = 64


def trust_also(path: str) -> ssl.SSLContext:
    """Return a context that trusts the authorities of the host and those in this file.

    Reads the file again if it has changed. Raises ValueError if it cannot be read.
    """
    try:
        return _load(path, os.stat(path).st_mtime_ns)
    except OSError as error:  # this includes ssl.SSLError
        raise ValueError(f"cannot read the certificates in {path}: {error.strerror or error}") from None


@lru_cache(FILES_KEPT)
def _load(path: str, _: int) -> ssl.SSLContext:
    context = ssl.create_default_context()
    context.load_verify_locations(path)
    return context
