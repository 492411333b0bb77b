"""After an import, cron must no longer run the imported lines. Cron must still run all other lines."""

from __future__ import annotations

import subprocess
from pathlib import Path, PurePath

import pytest

from peercron.cli.jobs.crontab.disabling_command import disabling_command
from peercron.cli.jobs.crontab.kinds import Kind, kind_of_path


@pytest.mark.parametrize(
    ("path", "user", "all_lines", "command"),
    [
        ("/etc/cron.d/php", "", True, "mv /etc/cron.d/php /etc/cron.d/.php.disabled"),
        ("/etc/cron.d/php", "", False, "sed -i '2,3s/^/#/;7s/^/#/' /etc/cron.d/php"),
        ("/var/spool/cron/crontabs/ann", "ann", True, "crontab -u ann -l > ann.crontab && crontab -u ann -r"),
        ("-", "", True, "crontab -l > old.crontab && crontab -r"),
        ("/root/ann.crontab", "ann", True, "crontab -u ann -r"),
        ("/root/ann.crontab", "", True, "crontab -l > old.crontab && crontab -r"),  # it may be another crontab
        ("/root/ann.crontab", "ann", False, "crontab -u ann -l | sed '2,3s/^/#/;7s/^/#/' | crontab -u ann -"),
    ],
)
def test_the_command_fits_the_place_of_the_crontab(path: str, user: str, all_lines: bool, command: str) -> None:
    kind = kind_of_path(PurePath(path)) or Kind(system=False, reason="")
    assert disabling_command(PurePath(path), kind, user=user, lines=[2, 3, 7], all_lines=all_lines) == command


def test_there_is_no_command_for_a_system_crontab_whose_original_is_unknown() -> None:
    kind = Kind(system=True, reason="")
    assert disabling_command(PurePath("/root/system"), kind, user="", lines=[1], all_lines=True) == ""


@pytest.mark.processes
def test_only_imported_lines_are_commented_out(tmp_path: Path) -> None:
    path = tmp_path / "php"
    path.write_text("A=b\n@daily x\n@reboot y\n@daily z\n")
    kind = Kind(system=True, reason="", in_place=True)
    command = disabling_command(path, kind, user="", lines=[2, 4], all_lines=False)
    subprocess.run(["/bin/sh", "-c", command], check=True)
    assert path.read_text() == "A=b\n#@daily x\n@reboot y\n#@daily z\n"


@pytest.mark.parametrize(
    ("system", "in_place", "user", "all_lines", "command"),
    [
        (True, True, "", True, "sudo mv /etc/t /etc/.t.disabled"),
        (True, True, "", False, "sudo sed -i '2s/^/#/' /etc/t"),
        (True, False, "", True, ""),
        (False, True, "bob", True, "sudo crontab -u bob -l > bob.crontab && sudo crontab -u bob -r"),
        (False, False, "bob", False, "sudo crontab -u bob -l | sed '2s/^/#/' | sudo crontab -u bob -"),
        (False, False, "", True, "crontab -l > old.crontab && crontab -r"),  # sudo would delete that of root
    ],
)
def test_sudo_stands_before_each_program_that_needs_it(
    system: bool, in_place: bool, user: str, all_lines: bool, command: str
) -> None:
    kind = Kind(system=system, reason="", in_place=in_place)
    assert disabling_command(PurePath("/etc/t"), kind, user=user, lines=[2], all_lines=all_lines, sudo=True) == command
