"""The text of a script: its line ends, and the interpreter that its `#!` line names."""

from __future__ import annotations

from typing import Final

from peercron.first_use import lazy_pattern
from peercron.system.text.decoding import with_newlines

DEFAULT_INTERPRETER: Final = "/bin/sh"
#: Takes the copy of a script if no disk does.
FOLDER_IN_MEMORY: Final = "/dev/shm"  # noqa: S108 - the folders in it have random names
_BLANKS: Final = lazy_pattern(r"[ \t]+")
#: Matches the options of env(1) that make it split the rest of the line itself, with quotes.
_SPLITS_ITSELF: Final = lazy_pattern(r"-[iv]*S|--split-string")


def normalized_script(text: str) -> str:
    r"""Return the script without a byte-order mark, and with LF at the end of each line.

    >>> normalized_script("\ufeff#!/bin/sh\r\ndate")
    '#!/bin/sh\ndate\n'
    """
    lines = with_newlines(text.lstrip("\ufeff")).split("\n")
    text = "\n".join([line.rstrip("\r") for line in lines])
    return text if text.endswith("\n") else f"{text}\n"


def interpreter_of(script: str) -> list[str]:
    r"""Return the program that runs the script, and its arguments before the path of the script.

    Blanks separate the arguments, as on macOS. Linux passes them as one, which hardly any interpreter accepts. A plain
    `env` is left out: the node searches PATH itself, so that it can name a missing program.

    >>> interpreter_of("#!/usr/bin/env python3 -u\n"), interpreter_of("#! /bin/bash -e\n"), interpreter_of("date\n")
    (['python3', '-u'], ['/bin/bash', '-e'], ['/bin/sh'])
    """
    line = script.partition("\n")[0][2:].strip(" \t\r") if script.startswith("#!") else ""
    program, *arguments = _BLANKS.split(line or DEFAULT_INTERPRETER)
    if program.rpartition("/")[2] == "env" and arguments:
        if _SPLITS_ITSELF.match(arguments[0]):
            return [program, line[len(program) :].lstrip(" \t")]
        if not arguments[0].startswith("-") and "=" not in arguments[0]:
            return arguments
    return [program, *arguments]


def script_summary(script: str) -> str:
    r"""Return one line that stands for the script in lists.

    >>> script_summary("#!/usr/bin/env python3\nprint(1)\n")
    'script of 2 lines for python3'
    """
    count = script.count("\n")
    return f"script of {count} line{'s' * (count != 1)} for {' '.join(interpreter_of(script))}"
