"""Lines of crontabs are read as Debian's cron 3.0pl1 reads them."""

from __future__ import annotations

import pytest

from peercron.cli.jobs.crontab.entries import Entry, InvalidLine, Setting, read_lines


def line(text: str, *, system: bool = False) -> Setting | Entry | InvalidLine:
    (found,) = read_lines(f"{text}\n", system=system)
    return found


@pytest.mark.parametrize(
    ("text", "name", "value"),
    [
        ("A=b", "A", "b"),
        ("A = b c ", "A", "b c"),
        ('A="b"  ', "A", "b"),
        ("A=b # c", "A", "b # c"),
        ("A=$PATH:/opt", "A", "$PATH:/opt"),
        # Cron removes blanks at the end even from a quoted value, and it removes a second pair of quotes.
        ('A="  b  "', "A", "  b"),
        ("""A='"b"'""", "A", "b"),
        ("'A' = b", "A", "b"),
        ('A=""', "A", ""),
    ],
)
def test_a_setting_has_the_value_that_it_has_under_cron(text: str, name: str, value: str) -> None:
    assert line(text) == Setting(1, name, value)


def test_a_setting_without_a_value_is_empty() -> None:
    assert line("MAILTO=") == Setting(1, "MAILTO", "", bare=True)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ('FOO="a" # c', "must have nothing after the closing quote of FOO; put a comment on a line of its own"),
        ('FOO="a', "must have a closing quote after the value of FOO"),
        ("export FOO=a", "must not begin with export; write FOO=…"),
        ("* * * *", "must have five fields and a command"),
        ("This is what it does:", "must have five fields and a command"),
        ("*/5 * * * * * /usr/local/bin/sync", "must have only minute, hour, day of month, month and day of week"),
    ],
)
def test_a_line_that_cron_refuses_is_refused_with_the_cause(text: str, reason: str) -> None:
    found = line(text)
    assert isinstance(found, InvalidLine)
    assert found.reason.startswith(reason)
    assert found.refused


def test_a_sixth_number_is_no_command() -> None:
    found = line("0 0 5 * * 1 backup")
    assert isinstance(found, InvalidLine)
    assert found.reason.endswith("before the command; '1' is one field too many")


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("@daily root", "has the user root but no command"),
        (
            "0 5 * * * curl -L http://shop.example",
            "must have a user before the command; 'curl' is no user, because an option follows it",
        ),
        ("0 5 * * * /usr/bin/backup --all", "must have a user before the command; '/usr/bin/backup' is not one"),
    ],
)
def test_a_system_crontab_needs_a_user_in_each_line(text: str, reason: str) -> None:
    assert line(text, system=True) == InvalidLine(1, reason)


@pytest.mark.parametrize(
    ("written", "command", "stdin"),
    [
        (r"a \\% b", "a \\", " b\n"),
        (r"a\\b \x", r"a\b \x", ""),
        (r"a%\\%b\%c\x", "a", "\\%b%c\\x\n"),
        ("a%b  ", "a", "b  \n"),
        (r"cd /srv/a\ ", r"cd /srv/a\ ", ""),
    ],
)
def test_backslashes_are_read_as_by_cron(written: str, command: str, stdin: str) -> None:
    found = line(f"@daily {written}")
    assert isinstance(found, Entry)
    assert found.command_and_input == (command, stdin)


def test_files_with_any_line_end_are_read() -> None:
    for end in ("\n", "\r\n", "\r", "\\r\n"):  # Debian's `crontab -l` prints a carriage return as the text `\r`
        text = end.join(("A=b", "# c", "@daily run", ""))
        setting, entry = read_lines(text, system=False)
        assert setting == Setting(1, "A", "b")
        assert isinstance(entry, Entry)
        assert (entry.number, entry.command) == (3, "run")


def test_a_carriage_return_inside_a_line_is_refused() -> None:
    found = line("@daily one\r@daily two")
    assert isinstance(found, InvalidLine)
    assert found.reason.startswith("has a carriage return inside")


def test_bytes_in_another_encoding_are_refused_only_where_they_matter() -> None:
    text = "# täglich\n@daily ./grüße\n@daily b\n".encode("latin-1").decode(errors="surrogateescape")
    first, second = read_lines(text, system=False)
    assert isinstance(first, InvalidLine)
    assert first.reason.startswith("has bytes that are not UTF-8; convert the file: iconv")
    assert isinstance(second, Entry)
