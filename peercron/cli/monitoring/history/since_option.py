"""The option --since, and the local time of this host."""

from __future__ import annotations

from datetime import datetime

from peercron.cli.instant_options import instant_text as instant_text
from peercron.cli.instant_options import now
from peercron.cli.instant_options import since_option as since_option


def local_now() -> datetime:
    """Return the current time in the time zone of this host."""
    return now().astimezone()
