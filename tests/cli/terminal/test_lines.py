"""Wrapping of sentences and commands."""

from __future__ import annotations

import shlex
import subprocess

import pytest

from peercron.cli.terminal.lines import wrap


@pytest.mark.processes
def test_a_shell_reads_a_wrapped_command_as_the_same_words():
    command = "peercron flow retry etl/extract --slot '2026-12-26 02:00' --from etl/load-warehouse"
    wrapped = [wrap(command, width) for width in range(26, 84)]
    assert all(len(line) <= width for width, lines in enumerate(wrapped, 26) for line in lines)
    script = "\n".join(['peercron() { printf "%s|" "$@"; echo; }', *("\n".join(lines) for lines in wrapped)])
    read = subprocess.run(["sh", "-c", script], capture_output=True, encoding="utf-8", check=True).stdout
    assert read == "flow|retry|etl/extract|--slot|2026-12-26 02:00|--from|etl/load-warehouse|\n" * len(wrapped)


def test_a_command_that_fits_a_line_is_not_broken():
    assert wrap("workers are lost; see: peercron worker list", 36) == [
        "workers are lost; see:",
        "  peercron worker list",
    ]


def test_a_name_wider_than_the_terminal_stays_in_one_piece():
    assert wrap(f"job {'n' * 30} failed", 20) == ["job", "n" * 30, "  failed"]


def test_a_sentence_without_blanks_is_broken_by_cells():
    assert wrap("日本語" * 3, 10) == ["日本語日", "  本語日本", "  語"]


@pytest.mark.parametrize("command", ["peercron run show 53/m85", "peercron job run a --param 'b # c' --wait"])
def test_each_line_of_a_wrapped_comment_is_a_comment(command):
    note = "check the node's load, disk and network; then run peercron job resume ten"
    for width in range(26, 120):
        lines = wrap(f"{command} # {note}", width)
        assert max(map(len, lines)) <= width
        assert shlex.split("\n".join(lines).replace("\\\n", ""), comments=True) == shlex.split(command)
        assert " ".join(word for line in lines for word in line.split() if word != "#").endswith(note)


@pytest.mark.parametrize(
    "command",
    [
        "sudo peercron service install --job-users ann,root,postgres",
        "sudo systemctl stop peercron && sudo cp -aT /var/lib/peercron /srv/peercron && sudo peercron service install",
        "sudo crontab -u ann -l | sed '1s/^/#/;3s/^/#/' | sudo crontab -u ann -",
        "crontab -l > old.crontab && crontab -r",
        "mv /etc/cron.d/certificates /etc/cron.d/.certificates.disabled",
        "sudo sed -i '2s/^/#/' /etc/cron.d/certificates",
    ],
)
def test_commands_with_sudo_and_those_for_cron_can_be_pasted(command):
    for width in range(40, 120):
        text = "\n".join(wrap(f"on each host that may run these jobs: {command}", width))
        pasted = text.partition("jobs:")[2].strip().replace("\\\n", "")
        assert ("\n" in pasted, pasted.split()) == (False, command.split())
