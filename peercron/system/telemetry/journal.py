"""Tells journald the level of each line of the log, so that `journalctl -p` can select lines. See sd-daemon(3)."""

from __future__ import annotations

import logging
import os
from typing import Final, TextIO

#: The lowest level of Python that has this priority of syslog, in descending order.
_PRIORITIES: Final = ((logging.CRITICAL, 2), (logging.ERROR, 3), (logging.WARNING, 4), (logging.INFO, 6))
_DEBUG: Final = 7


def is_journal(stream: TextIO) -> bool:
    """Return whether journald reads this stream. A process with another stderr may have inherited the variable."""
    try:
        status = os.fstat(stream.fileno())
    except (OSError, ValueError):
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"


def level_prefix(severity: int) -> str:
    """Return the start of a line with this level of Python. journald removes it.

    >>> level_prefix(logging.WARNING)
    '<4>'
    """
    return f"<{next((priority for least, priority in _PRIORITIES if severity >= least), _DEBUG)}>"


class JournalHandler(logging.StreamHandler[TextIO]):
    """Puts the level before each line of a record, because journald makes an entry of each."""

    def format(self, record: logging.LogRecord) -> str:
        prefix = level_prefix(record.levelno)
        return prefix + super().format(record).replace("\n", f"\n{prefix}")
