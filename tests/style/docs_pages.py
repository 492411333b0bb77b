"""README.md and the pages under docs/, and the code blocks in them.

If a block begins with a comment that is a file name (`# jobs.toml`), or has one after its `#!` line, the block is the
content of that file. A `console` block has commands after `$ `, each followed by its output.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from tests.style.project_tools import ROOT

PAGES = {
    path.relative_to(ROOT).as_posix(): path.read_text(encoding="utf-8")
    for path in (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")))
}
_FENCED = re.compile(r"^```(\w+)(?: demo)?\n(.*?)^```$", re.DOTALL | re.MULTILINE)
_FILE_NAME = re.compile(r"(?:#!.*\n)?# ([\w./-]+\.(?:py|sh|toml|txt|crontab|env))\n")
#: A command goes on in the next line after a backslash.
_COMMAND = re.compile(r"^\$ ((?:.*\\\n)*.*)\n", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class CodeBlock:
    """One fenced block."""

    language: str
    text: str

    @property
    def file_name(self) -> str:
        """Return the name of the file whose content this block is, or an empty text."""
        found = _FILE_NAME.match(self.text)
        return found[1] if found else ""

    @property
    def transcript(self) -> list[tuple[str, str]]:
        r"""Return each command of a `console` block with the output that is shown for it.

        >>> CodeBlock("console", "$ true\n$ echo a\na\n").transcript
        [('true', ''), ('echo a', 'a\n')]
        """
        if self.language != "console":
            return []
        before, *parts = _COMMAND.split(self.text)
        assert not before, f"a console block must begin with a command: {before}"
        return list(zip(parts[::2], parts[1::2], strict=True))


def code_blocks(page: str, language: str = "") -> list[CodeBlock]:
    """Return the blocks of a page in their order: all blocks, or only those in one language.

    `page` is a key of PAGES, or the path of another Markdown file in the project.
    """
    text = PAGES.get(page) or (ROOT / page).read_text(encoding="utf-8")
    blocks = [CodeBlock(found[1], found[2]) for found in _FENCED.finditer(text)]
    return [block for block in blocks if language in ("", block.language)]
