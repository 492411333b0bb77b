"""Reads and edits the files of `EnvironmentFile=`, by the rules of systemd.exec(5).

python-dotenv has other rules: it ends a value at " #", accepts `export`, and expands variables.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

_QUOTED = r"""[ \t]*(?:'([^']*)'|"((?:\\.|[^"\\])*)")"""
#: Matches every line. An assignment may go on in further lines, within quotes or after a backslash.
_LINE = re.compile(
    rf"[ \t]*(?P<name>[^#;=\s][^=\n]*)=(?P<quoted>(?:{_QUOTED})*)(?P<bare>(?:\\.|[^\n])*)\n?|[^\n]+\n?|\n", re.DOTALL
)


def read_variables(text: str) -> dict[str, str]:
    r"""Return the variables that systemd takes from this text.

    >>> read_variables("# A=1\nB = 'x y'\nC=$HOME # text")
    {'B': 'x y', 'C': '$HOME # text'}
    """
    return {line["name"].strip(): _value(line) for line in _LINE.finditer(text) if line["name"]}


def _value(line: re.Match[str]) -> str:
    parts = re.findall(_QUOTED, line["quoted"], re.DOTALL)
    quoted = "".join(single + re.sub(r'\\(?:\n|(["\\`$]))', r"\1", double) for single, double in parts)
    return quoted + re.sub(r"\\(?:\n|(.))", r"\1", line["bare"].strip(" \t"))


def with_variables(text: str, changes: Mapping[str, str]) -> str:
    """Return the text with these variables. An empty value removes its variable. All other lines stay as they are."""
    current = read_variables(text)
    changed = {name: value for name, value in changes.items() if current.get(name, "") != value}
    unwritten, lines = dict(changed), []
    for line in _LINE.finditer(text):
        name = (line["name"] or "").strip()
        lines.append(_assignment(name, unwritten.pop(name, "")) if name in changed else line[0])
    kept, added = "".join(lines), "".join(_assignment(name, value) for name, value in unwritten.items())
    return kept + "\n" * bool(added and kept and not kept.endswith("\n")) + added


def _assignment(name: str, value: str) -> str:
    if not value:
        return ""
    if re.fullmatch(r"[\w@%+=:,./\[\]-]+", value):
        return f"{name}={value}\n"
    escaped = re.sub(r'(["\\`$])', r"\\\1", value)
    return f'{name}="{escaped}"\n'
