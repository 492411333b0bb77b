"""The time zone of the host comes from /etc/localtime (a link or a copy of a zone), /etc/timezone or TZ."""

from __future__ import annotations

from importlib.resources import files
from pathlib import Path

import pytest

from peercron.errors import ConfigError
from peercron.system.host.timezone import host_timezone


@pytest.fixture
def root(tmp_path: Path) -> Path:
    (tmp_path / "etc").mkdir()
    return tmp_path


def copy_zone(root: Path, name: str) -> None:
    (root / "etc/localtime").write_bytes((files("tzdata") / "zoneinfo" / name).read_bytes())


@pytest.mark.parametrize(
    ("target", "name"),
    [("Europe/Berlin", "Europe/Berlin"), ("Etc/UTC", "UTC"), ("posix/Asia/Tokyo", "Asia/Tokyo")],
)
def test_a_link_names_the_zone(root: Path, target: str, name: str) -> None:
    (root / "etc/localtime").symlink_to(f"/usr/share/zoneinfo/{target}")
    assert host_timezone({}, root).name == name


def test_a_copied_zone_gets_its_name_from_etc_timezone(root: Path) -> None:
    copy_zone(root, "Europe/Berlin")
    (root / "etc/timezone").write_text("Europe/Vienna\n")  # both zones have had the same time since 1981
    assert host_timezone({}, root).name == "Europe/Vienna"


def test_etc_localtime_wins_over_an_outdated_etc_timezone(root: Path) -> None:
    copy_zone(root, "Asia/Tokyo")
    (root / "etc/timezone").write_text("Europe/Vienna\n")
    assert host_timezone({}, root).name == "Asia/Tokyo"


def test_a_copied_zone_gets_the_name_of_the_equal_file(root: Path) -> None:
    copy_zone(root, "Europe/Paris")
    (root / "usr/share/zoneinfo/Europe").mkdir(parents=True)
    for name in ("Europe/Berlin", "Europe/Paris"):
        (root / "usr/share/zoneinfo" / name).write_bytes((files("tzdata") / "zoneinfo" / name).read_bytes())
    assert host_timezone({}, root).name == "Europe/Paris"


def test_a_host_without_etc_localtime_is_in_utc(root: Path) -> None:
    assert host_timezone({}, root).name == "UTC"


@pytest.mark.parametrize("tz", [":/etc/localtime", "/etc/localtime", ":/usr/share/zoneinfo/Europe/Berlin"])
def test_tz_may_be_the_path_of_a_zone(root: Path, tz: str) -> None:
    (root / "etc/localtime").symlink_to("/usr/share/zoneinfo/Europe/Berlin")
    assert host_timezone({"TZ": tz}, root).name == "Europe/Berlin"


def test_tz_names_the_zone_of_a_container(root: Path) -> None:
    assert host_timezone({"TZ": ":America/New_York"}, root).name == "America/New_York"


@pytest.mark.parametrize(
    ("timezone", "message"),
    [
        ("Europe/Paris", "TZ is Europe/Paris, but /etc/localtime is Asia/Tokyo, and cron may use either; name the"),
        ("CET-1CEST", "'CET-1CEST' is not the name of a time zone; name the zone with --tz"),
    ],
)
def test_a_doubtful_zone_must_be_given_with_tz(root: Path, timezone: str, message: str) -> None:
    copy_zone(root, "Asia/Tokyo")
    with pytest.raises(ConfigError, match=message):
        host_timezone({"TZ": timezone}, root)


def test_a_file_that_is_no_zone_is_refused(root: Path) -> None:
    (root / "etc/localtime").write_text("nonsense")
    with pytest.raises(ConfigError, match=r"/etc/localtime: cannot be read as a time zone.*--tz"):
        host_timezone({}, root)
