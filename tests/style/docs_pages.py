"""README.md and the pages under docs/, and the code blocks in them.

If the first line of a block is a comment with a file name (`# jobs.toml`), the block is the content of that file. A
block marked `sh demo` runs against `peercron demo`, after the blocks above it.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from tests.style.project_tools import ROOT

PAGES = {
    path.relative_to(ROOT).as_posix(): path.read_text(encoding="utf-8")
    for path in (ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md")))
}
_FENCED = re.compile(r"^```(\w+)( demo)?\n(.*?)^```$", re.DOTALL | re.MULTILINE)
_FILE_NAME = re.compile(r"# ([\w./-]+\.(?:py|sh|toml|txt|crontab))\n")


@dataclass(frozen=True, slots=True)
class CodeBlock:
    """One fenced block. `on_demo`: True if the block is marked to run against `peercron demo`."""

    language: str
    text: str
    on_demo: bool

    @property
    def file_name(self) -> str:
        """Return the file name in the first line of the block, or an empty text."""
        found = _FILE_NAME.match(self.text)
        return found[1] if found else ""


def code_blocks(page: str, language: str = "") -> list[CodeBlock]:
    """Return the blocks of a page in their order: all blocks, or only those in one language.

    `page` is a key of PAGES, or the path of another Markdown file in the project.
    """
    text = PAGES.get(page) or (ROOT / page).read_text(encoding="utf-8")
    blocks = [CodeBlock(found[1], found[3], bool(found[2])) for found in _FENCED.finditer(text)]
    return [block for block in blocks if language in ("", block.language)]


def demo_script(page: str) -> str:
    """Return a shell script that writes the files of a page and runs its demo blocks, in order.

    A command whose comment says `until Ctrl-C` is interrupted after two seconds.
    """
    steps = ["set -euo pipefail"]
    for block in code_blocks(page):
        if block.file_name:
            steps.append(f"cat >{block.file_name} <<'END OF FILE'\n{block.text}END OF FILE")
        elif block.on_demo:
            steps += [_with_ctrl_c(line) for line in block.text.splitlines()]
    return "\n".join(steps) + "\n"


def _with_ctrl_c(line: str) -> str:
    command, _, comment = line.partition("# ")
    return f"timeout --signal=INT 2 {command} || true" if "until Ctrl-C" in comment else line
