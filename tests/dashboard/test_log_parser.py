"""The parser of the dashboard, compared with a terminal emulator and with its twin on the server."""

import json
import random
import shutil
import subprocess
import unicodedata
from pathlib import Path

import pytest

import peercron.dashboard
from peercron.system.text.terminal_text import shown_line
from tests.dashboard.random_output import printable_characters, random_chunks, random_output

pytestmark = [pytest.mark.browser, pytest.mark.skipif(shutil.which("node") is None, reason="needs Node.js")]

PARSER = Path(peercron.dashboard.__file__).parent / "log" / "parser.js"
SCRIPT = f"""
import {{ readFileSync }} from "node:fs";
import {{ OutputParser, textOf }} from "{PARSER.as_uri()}";
console.log(JSON.stringify(JSON.parse(readFileSync(0, "utf8")).map((chunks) => {{
  const parser = new OutputParser();
  return [...chunks.flatMap((chunk) => parser.write(Buffer.from(chunk, "hex"))), parser.end()].map(textOf);
}})));
"""
COUNTS = [100, pytest.param(3_000, marks=pytest.mark.exhaustive)]


def parsed(outputs):
    """Return the lines that the dashboard makes of each output, which it gets in random chunks."""
    chunks = [[chunk.hex() for chunk in random_chunks(data, seed)] for seed, data in enumerate(outputs)]
    command = ["node", "--input-type=module", "--eval", SCRIPT]
    return json.loads(
        subprocess.run(command, input=json.dumps(chunks).encode(), capture_output=True, check=True).stdout
    )


def on_server(data):
    return [shown_line(line) for line in data.decode(errors="replace").split("\n")]


@pytest.mark.parametrize("count", COUNTS)
def test_every_character_that_a_terminal_shows_is_shown(count):
    outputs = [random_output(seed) for seed in range(count)]
    for seed, (output, lines) in enumerate(zip(outputs, parsed([each.data for each in outputs]), strict=True)):
        assert not output.on_terminal - printable_characters("".join(lines)), (seed, output.data)
        assert lines == on_server(output.data), seed


@pytest.mark.parametrize("count", COUNTS)
def test_while_the_cursor_stays_in_its_row_the_lines_are_those_of_a_terminal(count):
    def normal(lines):
        return unicodedata.normalize("NFD", "\n".join(lines).rstrip("\n"))

    outputs = [random_output(seed, stays_in_row=True) for seed in range(count)]
    for seed, (output, lines) in enumerate(zip(outputs, parsed([each.data for each in outputs]), strict=True)):
        assert normal(lines) == normal(output.rows), (seed, output.data)


@pytest.mark.parametrize("count", COUNTS)
def test_the_server_and_the_dashboard_show_the_same_of_any_bytes(count):
    parts = [*(bytes([byte]) for byte in b"\x1b\x1b\x1b[[]P\\(;:?019 mKCDG@HXab\r\n\b\t\x07\xff\xc3\xa4"), b"x" * 999]
    outputs = [b"".join(random.Random(seed).choices([*parts, b"\x1b[", b"\x1b[m"], k=80)) for seed in range(count)]
    for data, lines in zip(outputs, parsed(outputs), strict=True):
        assert lines == on_server(data), data
