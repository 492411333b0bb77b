"""The line of progress leaves the terminal as it was, even if the command is killed."""

import io
import re
import sys

import pytest

from peercron.cli.progress import progress_line


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.fixture
def terminal(monkeypatch):
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    return Terminal()


def test_the_line_has_no_colors_and_the_cursor_stays_visible(terminal, monkeypatch):
    monkeypatch.setattr(sys, "stderr", terminal)
    with progress_line("saving", 4) as counting:
        assert list(counting([b"ab", b"cd"])) == [b"ab", b"cd"]
        assert re.findall(r"\x1b\[\?25[hl]", terminal.getvalue())[-1:] in ([], ["\x1b[?25h"])
    assert "4 B of 4 B" in terminal.getvalue()
    assert re.findall(r"\x1b\[[\d;]*m", terminal.getvalue()) == []


def test_a_terminal_that_cannot_erase_a_line_gets_none(terminal, monkeypatch):
    monkeypatch.setattr(sys, "stderr", terminal)
    monkeypatch.setenv("TERM", "dumb")
    with progress_line("saving") as counting:
        assert list(counting([b"ab"])) == [b"ab"]
    assert terminal.getvalue() == ""
