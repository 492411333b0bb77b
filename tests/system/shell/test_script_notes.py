"""A script gets a note if its copy may behave differently from the file."""

from __future__ import annotations

import pytest

from peercron.system.shell.script_notes import notes_on_script

LINES = {
    "looks for files beside": [
        'cd "$(dirname "$0")"',
        'D=$(dirname -- "$(readlink -f "${BASH_SOURCE[0]}")")',
        ". ${0%/*}/lib.sh",
        "LOG=$0.log",
        "HERE = Path(__file__).parent",
        "os.path.dirname(os.path.abspath(sys.argv[0]))",
        "use FindBin;",
        "require_relative 'lib'",
        "require __DIR__ . '/a.php';",
        "const a = require('./a');",
    ],
    "has a relative path": [
        "./other.sh",
        "date > today",
        'LOGS="."',
        "tar -cf a.tar /etc",
        'open("data/a")',
        "source lib.sh",
        ". .env",
        'open("../a")',
        "include 'config.php';",
    ],
    "looks for other runs": [
        'exec 9<"$0"',
        'flock -n "$0" true',
        "pidof -o %PPID -x a.sh",
        "pgrep -cx a.sh",
        "ps -C a.py",
    ],
}


def notes(script, name="", has_cwd=False):
    return list(notes_on_script(script, name=name, has_cwd=has_cwd))


@pytest.mark.parametrize(("line", "words"), [(line, words) for words, lines in LINES.items() for line in lines])
def test_a_note_names_the_line(line, words):
    (note,) = notes(f"#!/bin/x\n# {line}\n\n  {line}\n")
    assert note.startswith(f"line 4 {words}")


@pytest.mark.parametrize(
    "script",
    [
        'exec 9>"/run/$(basename "$0").lock"\nflock 9\n',
        "echo \"usage: $0 ${0##*/}\"; awk '{print $0}'\n",
        "date > /var/a 2>&1\necho 'a > b'\ntar cf - /etc\n",
        "cd /srv\n./manage.py clean\n",
        ". /etc/default/a\npython3 - <<E\nimport os\nE\n",
        "#!/usr/bin/python3\nprint(Path(__file__).name)\n",
    ],
)
def test_a_script_that_works_anywhere_has_no_note(script):
    assert not notes(script, "a.sh")


def test_a_relative_path_is_right_with_a_directory():
    assert not notes("./manage.py clean\n", has_cwd=True)


@pytest.mark.parametrize(
    ("script", "name", "interpreter"),
    [
        ("x = 1", "A.PY", "python3"),
        ("# a\nimport os, sys", "", "python3"),
        ("use strict;", "", "perl"),
        ("<?php", "", "php"),
        ("require 'date'", "", "ruby"),
        ("const a = 1", "", "node"),
        ("date\nif [[ -d /a ]]; then :; fi", "a.sh", "bash"),
    ],
)
def test_another_language_needs_its_first_line(script, name, interpreter):
    (note,) = notes(script, name)
    assert note.endswith(f"#!/usr/bin/env {interpreter}")


@pytest.mark.parametrize("line", ["import os.path as p, helpers", "from helpers.db import dump"])
def test_a_module_that_python_lacks_may_be_a_neighbour(line):
    (note,) = notes(f"#!/usr/bin/env python3\nfrom pathlib import Path\n{line}\n")
    assert note.startswith("it imports helpers,")
