"""Adds a fixed standard input to a command, as `%` does in a crontab, and finds the command in the result again."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from peercron.first_use import lazy_pattern

_PIPE: Final = lazy_pattern(r"""printf '%s' '[^']*'(?:"'"'[^']*')* \| \{ (?P<script>.*)\n\}""", re.DOTALL)
_THROUGH_SH: Final = ("/bin/sh", "-c", 'printf "%s" "$1" | "$2" -c "$3"', "sh")


def script_with_input(script: str, text: str) -> str:
    """Return a script in the syntax of sh that pipes the text into this one."""
    quoted = "'" + text.replace("'", "'\"'\"'") + "'"
    return f"printf '%s' {quoted} | {{ {script}\n}}"


def command_with_input(shell: str, script: str, text: str) -> list[str]:
    """Return a command that pipes the text into a script for a shell with any syntax."""
    return [*_THROUGH_SH, text, shell, script]


def without_input(words: Sequence[str]) -> list[str]:
    """Undo `command_with_input` for the words of a command, and `script_with_input` for each of them."""
    if tuple(words[:-3]) == _THROUGH_SH:
        return [words[-2], "-c", words[-1]]
    return [found["script"] if (found := _PIPE.fullmatch(word)) else word for word in words]
