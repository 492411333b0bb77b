"""Options for reading an .ics file. This module does not need the extra `ics`."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, date, datetime, tzinfo

from peercron.clock import SystemClock


@dataclass(frozen=True, slots=True)
class IcsOptions:
    #: The zone that decides the days of events with times. None: that of the event or the file.
    zone: tzinfo | None = None
    #: Events with one of these texts are left out.
    ignore: tuple[str, ...] = ()
    #: True: keep the events that the file marks as no holidays.
    observances: bool = False
    today: date = field(default_factory=lambda: datetime.fromtimestamp(SystemClock().wall_ms() / 1_000, UTC).date())
