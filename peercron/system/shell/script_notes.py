"""Finds the lines of a script that work by hand, and may not work in the copy that a job runs."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from functools import lru_cache
from typing import Final

from peercron.first_use import lazy_pattern
from peercron.system.shell.scripts import DEFAULT_INTERPRETER

#: The rest of a longer line is not searched.
LINE_CHARS_MAX: Final = 300
_OWN_PATH: Final = r"\$\{?(?:0|BASH_SOURCE)\b"
_OWN_FILE: Final = rf"(?:{_OWN_PATH}|__file__|__FILE__|__filename|argv\[0\]|\$PROGRAM_NAME)(?!\)\.(?:name|stem))"


class _Search:
    """Patterns, each under the texts of which a match has at least one.

    A search for a text is many times faster than one for a pattern, and most scripts have few of these texts.
    """

    def __init__(self, patterns: dict[tuple[str, ...], str]) -> None:
        self._patterns = {texts: lazy_pattern(pattern) for texts, pattern in patterns.items()}

    def line_in(self, code: str) -> int:
        """Return the number of the first line that matches, or 0. Each line of `code` begins with a line end."""
        likely = (pattern for texts, pattern in self._patterns.items() if any(text in code for text in texts))
        return code.count("\n", 0, min((found.end() for each in likely if (found := each.search(code))), default=0))


#: Matches the ways in which shells, Python, Perl, Ruby, PHP, Node.js and PowerShell find the folder of a script.
_OWN_FOLDER: Final = _Search(
    {
        ("dirname", "readlink", "rel2abs", "path", "Path"): (
            rf"(?:dirname|realpath|readlink|abs_?path|rel2abs|expand_path|Path)\b[^\n;|]{{0,40}}?{_OWN_FILE}"
        ),
        ("$",): r"\$(?:\{(?:0|BASH_SOURCE(?:\[0\])?)(?:%|:[aAh])|\{?0\}?\.\w|PSScriptRoot)",
        ("__",): r"__(?:dir__\b(?!\()|DIR__|dirname)",
        ("sys.path", "FindBin", "import.meta"): r"sys\.path\[0\]|FindBin|import\.meta\.(?:url|dirname)",
        ("require",): r"require(?:_relative|\(['\"]\.\.?/)",
        ("./",): r"from ['\"]\.\.?/",
    }
)
#: Matches a path that begins with a dot, and a file without a folder that a script includes, opens or writes.
_RELATIVE_PATH: Final = _Search(
    {
        ("./",): r"[\s=\"'(]\.\.?/[\w.$]",
        ("=",): r"= ?[\"']\.[\"']",
        ("find . ",): r"\bfind \. ",
        ("$",): r"\$(?:\(pwd\)|\{?PWD)",
        ("cwd(",): r"(?:get|\.)cwd\(",
        ("\n",): r"\n(?:source|\.) +[\"']?[\w.]",
        (".php", ".pl"): r"(?:require|include)(?:_once)?[ (]{1,3}['\"][\w.-]+\.p(?:hp|l)\b",
        ("open(", "Path(", "dir("): r"\b(?:open|Path|scandir|listdir)\([\"'][\w.-]+[/\"']",
        ("tar ", "mkdir "): r"\b(?:tar -?[a-z]{1,6}f |mkdir (?:-p )?)\w",
        (">",): r"\n(?!return|if|while|assert)[\w/][^\n\"'(=]* >>? ?[A-Za-z][\w./-]*(?=\n| 2>)",
    }
)
_IMPORT: Final = lazy_pattern(r"import ([\w., ]+)|from (\w+)[\w.]* import ")
_OWN_LOCK: Final = _Search(
    {
        ("flock", "pgrep"): rf"(?:flock|pgrep)(?: +-[\w-]+){{0,4}} +\"?{_OWN_PATH}|flock[ (]{{1,3}}DATA",
        ("<",): rf"<(?<=\d<) ?\"?{_OWN_PATH}",
        ("pidof",): r"pidof [^\n]{0,30}-x",
        ("pgrep", "ps -C"): r"(?:pgrep|ps -C)(?: +-[a-eg-z]+){0,4} +[\"']?(?:\$\(basename|[\w-]+\.(?:sh|py|pl|rb)\b)",
    }
)
_INTERPRETERS: Final = {
    "py": "python3",
    "pl": "perl",
    "rb": "ruby",
    "php": "php",
    "lua": "lua",
    "ps1": "pwsh",
    "r": "Rscript",
    "js": "node",
    "mjs": "node",
    "cjs": "node",
    "bash": "bash",
    "zsh": "zsh",
    "ksh": "ksh",
    "fish": "fish",
}
#: Only the first line of code counts, because a shell script may quote another language further down.
_FIRST_LINES: Final = {
    "node": re.compile(r"(?:const|var) [\w{]|['\"]use strict|console\.log\(|import .* from ['\"]"),
    "python3": re.compile(r"import [\w., ]+$|from [\w.]+ import |print\([^)]|def \w+\(.*:$|\"{3}"),
    "perl": re.compile(r"use [\w:.]+\b.*;|my [$@%]"),
    "ruby": re.compile(r"(?:require|puts) ['\"]"),
    "php": re.compile(r"<\?php"),
}
_BASH: Final = lazy_pattern(r"\s\[\[ |\n(?:source|declare|shopt|function) |\n\w+=\(| [<>]\(|<<<|o pipefail|BASH_SOURCE")


@lru_cache(maxsize=16)  # many jobs of a file may share a long script
def notes_on_script(script: str, *, name: str, has_cwd: bool) -> tuple[str, ...]:
    """Return notes on a script, whose file has this name. They quote no line, because it may hold a secret."""
    return tuple(_notes(script, name=name, has_cwd=has_cwd))


def _notes(script: str, *, name: str, has_cwd: bool) -> Iterator[str]:
    lines = [line.strip()[:LINE_CHARS_MAX] for line in script.split("\n")]
    code = "".join(["\n" if line.startswith(("#", "//")) else f"\n{line}" for line in lines])
    if not script.startswith("#!") and (interpreter := _likely_interpreter(code, name)):
        yield (
            f"it has no #! line, so {DEFAULT_INTERPRETER} runs it, but it looks like a script for {interpreter}; "
            f"begin it with #!/usr/bin/env {interpreter}"
        )
    if number := _OWN_FOLDER.line_in(code):
        yield (
            f"line {number} looks for files beside the script, but each run has a copy in a new, empty folder; "
            "use absolute paths"
        )
    elif not has_cwd and (number := _RELATIVE_PATH.line_in(_before_cd(code))):
        yield (
            f"line {number} has a relative path, but a run starts in its user's home directory, and the files beside "
            "the script do not travel; set `cwd`, or use absolute paths"
        )
    if script.startswith("#!") and "python" in lines[0] and (module := _foreign_module(lines)):
        yield f"it imports {module}, which must be installed on the hosts: the files beside the script do not travel"
    if number := _OWN_LOCK.line_in(code):
        yield f"line {number} looks for other runs of its file, but each has its own copy; use `overlap` or `lock`"


def _before_cd(code: str) -> str:
    """Return the code up to its first change of the working directory."""
    words = "|".join(word for word in ("cd", "pushd", "chdir") if word in code)
    return re.split(rf"\b(?:{words})\b", code, maxsplit=1)[0] if words else code


def _foreign_module(lines: list[str]) -> str:
    """Return the first module that a Python script imports and that does not come with Python, or ""."""
    for found in filter(None, map(_IMPORT.match, lines)):
        for module in re.findall(r"(?:^|,) *(\w+)", found[1] or found[2]):
            if module not in sys.stdlib_module_names and module != "peercron":
                return str(module)
    return ""


def _likely_interpreter(code: str, name: str) -> str:
    stem, _, suffix = name.lower().rpartition(".")
    if stem and suffix in _INTERPRETERS:
        return _INTERPRETERS[suffix]
    first = code.lstrip().partition("\n")[0]
    found = (interpreter for interpreter, pattern in _FIRST_LINES.items() if pattern.match(first))
    return next(found, "bash" if _BASH.search(code) else "")
