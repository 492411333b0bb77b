"""Decides how strictly peercron verifies a certificate that it has not issued itself."""

from __future__ import annotations

import ssl
from pathlib import Path


def verifying_context(
    ca_file: str | Path | None = None, purpose: ssl.Purpose = ssl.Purpose.SERVER_AUTH
) -> ssl.SSLContext:
    """Return a context that trusts the authorities in this file, or else those of the host. Raises OSError.

    It verifies as curl does, on each Python. The defaults of these two flags have changed with Python 3.13.
    """
    context = ssl.create_default_context(purpose, cafile=ca_file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # it refuses the authority of a plain `openssl req -x509`
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # the file may have an intermediate authority
    return context
