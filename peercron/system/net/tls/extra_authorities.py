"""Certificate authorities that HTTP tasks, health checks and alerts trust: those of the host, and those of a file."""

from __future__ import annotations

import asyncio
import os
import ssl
from functools import lru_cache
from typing import Final

from peercron.system.net.tls.verification import verifying_context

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


def trust_host() -> ssl.SSLContext:
    """Return a context that trusts only the authorities of the host. Reads them again if their file has changed."""
    path = ssl.get_default_verify_paths().cafile
    return _load(path, os.stat(path).st_mtime_ns) if path else _load("", 0)


async def trust_for(url: str) -> ssl.SSLContext | bool:
    """Return aiohttp's argument `ssl` for a request to a service outside the cluster. A plain one loads nothing."""
    return await asyncio.to_thread(trust_host) if url.lower().startswith("https:") else True


@lru_cache(FILES_KEPT)
def _load(path: str, _: int) -> ssl.SSLContext:
    context = verifying_context()
    context.set_alpn_protocols(["http/1.1"])
    if path:
        context.load_verify_locations(path)
    return context
