"""Files without a name for the input and output of a program that sends a message. They must work on a full disk."""

from __future__ import annotations

import tempfile
from typing import IO

from peercron.system.host.systems import is_linux
from peercron.system.linux import file_in_memory


def scratch_file(content: bytes = b"") -> IO[bytes]:
    """Return an open file with this content, positioned at its start. On Linux it is in memory. Raises OSError."""
    if is_linux():
        return open(file_in_memory(content), "r+b")
    file = tempfile.TemporaryFile()  # noqa: SIM115 - the caller closes it
    file.write(content)
    file.seek(0)
    return file
