"""The time zone of an output. An output for people shows all its instants in one zone, and names that zone."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo
from typing import Final

from peercron.core.schedule.zones import zone_named

#: An instant in a sentence of a node, with an offset or the name of a zone. The first two alternatives match what must
#: stay as it is: quoted code, and a value that is quoted, belongs to an option or a key, or is an example.
_INSTANT: Final = re.compile(
    r"`[^`]*`|(?:--[a-z-]+ |= ?|\blike |['\"])\d{4}-"
    r"|(?<![\w/-])(?P<local>\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?)"
    r"(?:(?P<offset>Z|[+-]\d\d:\d\d)\b| (?P<zone>[A-Z][\w+-]*(?:/[\w+-]+)*))",
    re.ASCII,
)


@dataclass(frozen=True, slots=True)
class Zone:
    """A time zone and its name. If `rules` is None, the C library has the rules: the zone of this host has no name."""

    name: str
    rules: tzinfo | None

    def local(self, instant: str) -> datetime:
        """Convert an instant of the API to this zone."""
        at = datetime.fromisoformat(instant)
        try:
            return at.astimezone(self.rules)
        except (OverflowError, ValueError, OSError):  # the local time is beyond the years of `datetime`
            return at

    def word(self, instant: str, timespec: str = "seconds") -> str:
        """Return an instant as one word with its offset, for a cell or a command.

        >>> named_zone("Europe/Berlin").word("2026-12-24T01:00:00.000Z")
        '2026-12-24T02:00:00+01:00'
        """
        return self.local(instant).isoformat("T", timespec).replace("+00:00", "Z")

    def phrase(self, instant: str, timespec: str = "seconds") -> str:
        """Return an instant with the name of this zone, for a sentence. A time that occurs twice also has its offset.

        >>> berlin = named_zone("Europe/Berlin")
        >>> berlin.phrase("2026-12-24T01:00:00.000Z"), berlin.phrase("2026-10-25T01:30:00Z")
        ('2026-12-24 02:00:00 Europe/Berlin', '2026-10-25 02:30:00+01:00 Europe/Berlin')
        """
        at = self.local(instant)
        if self.rules is not None and at.tzinfo is not self.rules:
            return at.isoformat(" ", timespec)  # `local` could not convert it
        is_plain = at.tzinfo is self.rules and at.replace(fold=0).utcoffset() == at.replace(fold=1).utcoffset()
        return f"{(at.replace(tzinfo=None) if is_plain else at).isoformat(' ', timespec)} {self.name}"

    def sentences(self, text: str) -> str:
        """Convert the instants in a reason or a message to this zone. The commands in the text stay as they are.

        >>> named_zone("Asia/Tokyo").sentences("missed at 2026-12-24 01:00:00 UTC; use --from 2026-12-24T01:00:00Z")
        'missed at 2026-12-24 10:00:00 Asia/Tokyo; use --from 2026-12-24T01:00:00Z'
        """
        return _INSTANT.sub(self._converted, text)

    def _converted(self, found: re.Match[str]) -> str:
        if found["local"] is None or self.name == (found["zone"] or ("UTC" if found["offset"] == "Z" else "")):
            return found[0]
        try:
            at = datetime.fromisoformat(found["local"] + (found["offset"] or ""))
        except ValueError:
            return found[0]
        if at.tzinfo is None:
            at = at.replace(tzinfo=zone_named(found["zone"]))
        timespec = "milliseconds" if "." in found["local"] else "seconds"
        return found[0] if at.tzinfo is None else self.phrase(at.isoformat(), timespec)


def named_zone(name: str) -> Zone:
    """Return the zone with this IANA name. An empty or unknown name gives UTC."""
    rules = zone_named(name)
    return Zone("UTC", UTC) if rules is None else Zone(name, rules)
