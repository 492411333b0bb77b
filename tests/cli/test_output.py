"""Output of commands: YAML, short durations, long lists in a pager, and text that could control the terminal."""

from __future__ import annotations

import io
from pathlib import Path

import pytest

from peercron.cli.options import Options
from peercron.cli.output import Column, print_rows, short_duration, to_yaml
from peercron.system.text.control_characters import printable
from tests.cli.conftest import Shell


def test_yaml_is_block_style() -> None:
    value = {"a": [1, {"b": None, "c": []}], "d": {}, "e": "x: y"}
    assert to_yaml(value) == '"a":\n  - 1\n  -\n    "b": null\n    "c": []\n"d": {}\n"e": "x: y"'


@pytest.mark.parametrize(
    ("ms", "text"), [(5, "5ms"), (61_000, "1m 1s"), (3_725_000, "1h 2m"), (90_000_000, "1d 1h"), (9_999, "9s")]
)
def test_a_duration_is_shown_with_its_two_largest_units(ms: int, text: str) -> None:
    assert short_duration(ms) == text


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.mark.processes
def test_lists_go_through_a_pager_on_a_terminal(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    terminal = Terminal()
    monkeypatch.setattr("sys.stdout", terminal)
    columns = [Column("NAME", lambda row: str(row["name"]))]
    for pager, expected in (
        (f"sh -c 'cat > {tmp_path / 'shown'}'", ""),
        ("true", ""),
        ("no-such-program", "NAME\nn1\n"),
    ):
        monkeypatch.setenv("PAGER", pager)
        print_rows(Options(color="never"), [{"name": "n1"}], columns)
        assert terminal.getvalue() == expected, pager
    assert (tmp_path / "shown").read_text("utf-8") == "NAME\nn1\n"


#: A text that clears the screen, colors the text after it, forges a line, and reverses the direction of text.
HOSTILE = "a\x1b[2J\x9b31m\r\n\u202eb"
#: HOSTILE as it is printed.
ESCAPED = r"a\x1b[2J\x9b31m\r\n\u202eb"


def test_control_characters_are_escaped_and_letters_of_all_languages_stay() -> None:
    assert printable(HOSTILE) == ESCAPED
    assert (
        printable("Bücher, 本, \u0645\u06cc\u200c\u062e, 👩\u200d🚀")
        == "Bücher, 本, \u0645\u06cc\u200c\u062e, 👩\u200d🚀"
    )
    assert to_yaml({HOSTILE: HOSTILE}).isprintable()


def test_keys_payloads_and_output_cannot_control_the_terminal(shell: Shell) -> None:
    shell.ok("state", "put", HOSTILE, HOSTILE)
    shell.ok("queue", "set", "q")
    shell.ok("queue", "put", "q", HOSTILE)
    shell.ok("job", "add", "j", "--shell", "true")
    run = shell.json("job", "run", "j", "--param", f"x={HOSTILE}")["id"]
    shell.node_does(shell.node.finish_attempt(run, f"one\nstate  forged\n{HOSTILE}"))
    for command in (["state", "list"], ["queue", "peek", "q"], ["run", "show", run], ["events"]):
        for color in ("never", "always"):
            text = shell.ok(*command, "--color", color).replace("\x1b[0m", "")
            assert not {"\x9b", "\r", "\u202e"} & set(text), command
            assert "\x1b[2J" not in text, command
    shown = shell.ok("run", "show", run).splitlines()
    assert [line for line in shown if line.startswith("state")] == ["state      succeeded"]
    (key,) = [line for line in shell.ok("state", "list").splitlines() if "2J" in line]
    assert key.startswith(ESCAPED)
