"""Says how to correct common mistakes in TOML files. The parser only says where it stopped."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence

from peercron.first_use import lazy_pattern

#: The first line of a YAML file.
_YAML = lazy_pattern(r"(---|- |[\w-]+:(\s|$))")
_LINE = lazy_pattern(r"at line (\d+)")
_TYPOGRAPHIC = lazy_pattern("[“”„‘’‚«»\u00a0]")
#: A key whose value lacks quotes, perhaps followed by a comment.
_BARE_VALUE = lazy_pattern(r"""\s*([\w.-]+)\s*=\s*([A-Za-z0-9/@*][^#"'\[\]{}]*)(#.*)?$""")
_ASSIGNED = lazy_pattern(r"\s*([\w.-]+)\s*=")
_BOOLEANS = {"true": "true", "yes": "true", "on": "true", "false": "false", "no": "false", "off": "false"}


def cure(text: str, error: str, *, or_json: bool = False) -> str:
    """Return advice to append to `error`, a message of the TOML parser, or "" if there is no advice.

    `or_json`: True if the file may also be JSON.

    >>> cure("name = nightly", "Invalid value (at line 1, column 8)")
    '; write: name = "nightly"'
    """
    lines = text.split("\n")
    first = next((line for line in lines if line.strip() and not line.startswith("#")), "")
    if _YAML.match(first):
        to_json = "convert it to JSON, which peercron reads too, for example with `yq -o json`"
        return f"; it looks like YAML: {to_json if or_json else 'write TOML, like key = value'}"
    if first.startswith("```"):
        return "; remove the lines with ```, which belong to the page that the text was copied from"
    if "overwrite" in error:
        return _repeated_key(lines)
    if "immutable" in error:
        return "; a table in braces takes no further line: write this key inside its braces"
    found = _LINE.search(error)
    line = lines[int(found[1]) - 1] if found else ""
    if strange := _TYPOGRAPHIC.search(line):
        name = "a no-break space" if strange[0] == "\u00a0" else strange[0]
        return f"; the line has {name}: write straight quotes and ordinary spaces"
    if "Invalid date" in error:
        return "; there is no such day or time"
    if bare := _BARE_VALUE.match(line):
        key, value = bare[1], bare[2].strip()
        is_cut = bool(bare[3]) and not bare[2][-1].isspace()  # the # may belong to the value
        may_have_password = re.search(r":.*@|^\S*:(?!//|\d+\b)\S+$", value) or re.search(r":\S*#.*@", line)
        if is_cut or may_have_password:
            return f'; write the value in quotes: {key} = "…"'
        return f"; write: {key} = {_BOOLEANS.get(value.lower()) or json.dumps(value, ensure_ascii=False)}"
    if '"' in line and ("\\" in line or line.count('"') > 2):
        return "; put text with backslashes or double quotes into single quotes"
    return ""


def _repeated_key(lines: Sequence[str]) -> str:
    """Return advice if a table sets a key twice, or else "".

    The advice names the key and both line numbers, because the parser's message does not.
    """
    seen: dict[str, int] = {}
    for number, line in enumerate(lines, 1):
        if line.lstrip().startswith("["):
            seen = {}
        elif found := _ASSIGNED.match(line):
            if found[1] in seen:
                return f"; lines {seen[found[1]]} and {number} both set {found[1]}"
            seen[found[1]] = number
    return ""
