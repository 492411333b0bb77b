"""Finds the time zone of this host: the one in which cron runs, and the one of a command's local times.

tzlocal would change the zone that imported jobs store. It believes /etc/timezone, so it says UTC in a container that
has the host's /etc/localtime mounted as a file. It also hides /etc/localtime when TZ is set.
"""

from __future__ import annotations

import os
import time
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from importlib.resources import files
from pathlib import Path
from zoneinfo import ZoneInfo

from peercron.core.schedule.zones import zone_named
from peercron.errors import ConfigError, Problem
from peercron.first_use import dataclass
from peercron.system.text.time_zones import Zone, named_zone

_ZONEINFO = "zoneinfo"
_UTC_NAMES = ("Etc/UTC", "Etc/UCT", "Etc/Universal", "Etc/Zulu", "UCT", "Universal", "Zulu", "UTC0")
#: Two zones count as the same if they have the same UTC offset at all these instants.
_COMPARED = tuple(datetime(2024, 1, 1, tzinfo=UTC) + timedelta(days=14 * n) for n in range(26 * 12))
_ADVICE = "name the zone with --tz, such as --tz Europe/Berlin"


@dataclass(frozen=True, slots=True)
class HostTimezone:
    name: str
    #: A text for users that says where the name comes from.
    reason: str


def host_timezone(environment: Mapping[str, str], root: Path = Path("/")) -> HostTimezone:
    """Return the time zone that cron uses on this host.

    The name of the zone depends on /etc/localtime:
    - If it is a link, the name comes from the link's target.
    - If it is a copy of a zone file, the name comes from /etc/timezone or from the zone with the same content.
    - If it is UTC or missing, as in many containers, the variable TZ takes precedence.

    Raises ConfigError if the zone cannot be determined, or if TZ and /etc/localtime contradict each other.
    """
    host = _of_localtime(root)
    given = environment.get("TZ", "").removeprefix(":")
    if given in ("", "/etc/localtime"):
        return host
    name = timezone_of_variable(environment)
    if name is None:
        raise ConfigError([Problem("TZ", f"{given!r} is not the name of a time zone; {_ADVICE}")])
    if host.name not in ("UTC", name):
        both = f"TZ is {name}, but /etc/localtime is {host.name}"
        raise ConfigError([Problem("--tz", f"{both}, and cron may use either; {_ADVICE}")])
    return HostTimezone(name, "from the variable TZ")


def timezone_of_variable(environment: Mapping[str, str]) -> str | None:
    """Return the name of the zone in the variable TZ, or None if TZ names no known zone. TZ may also be a file path."""
    name = _plain(environment.get("TZ", "").removeprefix(":").rpartition(f"/{_ZONEINFO}/")[2])
    return name if zone_named(name) is not None else None


def _of_localtime(root: Path) -> HostTimezone:
    path = root / "etc/localtime"
    _, found, name = str(path.resolve()).partition(f"/{_ZONEINFO}/")
    if found and zone_named(_plain(name)) is not None:
        return HostTimezone(_plain(name), "from /etc/localtime")
    try:
        content = path.read_bytes()
        with path.open("rb") as file:
            zone = ZoneInfo.from_file(file)
    except FileNotFoundError:
        return HostTimezone("UTC", "this host has no /etc/localtime")
    except (OSError, ValueError) as error:
        raise ConfigError([Problem("/etc/localtime", f"cannot be read as a time zone: {error}; {_ADVICE}")]) from None
    copied = _name_of_copy(root, content, zone)
    if copied is None:
        raise ConfigError([Problem("/etc/localtime", f"is a copy of a time zone without a known name; {_ADVICE}")])
    return HostTimezone(copied, f"/etc/localtime is a copy of {copied}")


def _name_of_copy(root: Path, content: bytes, zone: ZoneInfo) -> str | None:
    """Return the name of the zone that /etc/localtime is a copy of.

    Prefers the zone named in /etc/timezone, if it has the same UTC offsets as /etc/localtime. Otherwise looks for a
    zone with an identical file, and then for any zone with the same offsets. Returns None if no zone matches.
    """
    named = _plain(_first_line(root / "etc/timezone"))
    if _equal(zone, named):
        return named
    package = files("tzdata")
    names = (package / "zones").read_text().split()
    for name in names:
        if content in (_bytes_of(root / "usr/share" / _ZONEINFO / name), (package / _ZONEINFO / name).read_bytes()):
            return _plain(name)
    return next((_plain(name) for name in names if _equal(zone, name)), None)


def _equal(zone: ZoneInfo, name: str) -> bool:
    other = zone_named(name) if name else None
    return other is not None and all(
        at.astimezone(zone).utcoffset() == at.astimezone(other).utcoffset() for at in _COMPARED
    )


def _plain(name: str) -> str:
    """Strip the prefixes posix/ and right/ from a zone name. Aliases of UTC, such as Etc/UTC, become "UTC"."""
    name = name.removeprefix("posix/").removeprefix("right/")
    return "UTC" if name in _UTC_NAMES else name


def _first_line(path: Path) -> str:
    return (_bytes_of(path) or b"").decode("ascii", "replace").strip().partition("\n")[0].strip()


def _bytes_of(path: Path) -> bytes | None:
    try:
        return path.read_bytes()
    except OSError:
        return None


def zone_of_host() -> Zone:
    """Return the zone of this host's local time, as `date` has it: the variable TZ overrides /etc/localtime."""
    name = timezone_of_variable(os.environ)
    if name is None and os.name == "posix" and os.environ.get("TZ") in (None, "/etc/localtime", ":/etc/localtime"):
        try:
            name = host_timezone({}).name
        except ConfigError:
            name = None
    if name is not None:
        return named_zone(name)
    if not time.timezone and not time.daylight:
        return named_zone("UTC")
    return Zone("/".join(dict.fromkeys(time.tzname)), None)
