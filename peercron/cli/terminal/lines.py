"""Measures, cuts and wraps text. All widths are in cells of a terminal: a wide character takes two.

The wrapping of rich would worsen messages: it breaks an advised command without a backslash, so that a shell runs
its first half.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

#: Wrapped lines are aligned with the text after a label, if that text starts within this many cells.
LABEL_WIDTH_MAX: Final = 16
_LABEL: Final = re.compile(r" *\S+ {2,}")
_WORD: Final = re.compile(r"( *)((?:(?<!\S)'[^']{1,40}'|[^ ])+)")
#: The beginnings of the commands that messages advise: those of peercron, those for cron, and those for the service.
_START: Final = r"(?:(?:sudo )?(?:peercron [a-z]|crontab -[a-z]|mv [-/]|sed -i)|sudo (?:systemctl|journalctl|cat) )"
_COMMAND: Final = rf"{_START}(?:(?!  |; |, | \()[^`])*"
#: A phrase stays on one line if it fits on one. It is a command, or it ends at a command or at several blanks.
_PHRASE: Final = re.compile(rf"( *)(?:(`?{_COMMAND}(?:`[^ ]*|[;,])?)|([^ ]+(?: (?!`?{_START})[^ ]+)*))")
#: A command, up to the comment that follows it.
_COMMENTED: Final = re.compile(r"(peercron [a-z](?:'[^']*'|[^'`#])*) # ")
_CONTINUED: Final = " \\"


class _Piece(NamedTuple):
    """A text that is not broken, and the blanks before it."""

    blanks: str
    text: str
    #: The piece before it belongs to the same command.
    continues: bool = False
    #: The piece after it belongs to the same command.
    is_continued: bool = False


def width_of(text: str) -> int:
    """Return the number of cells that a text takes.

    >>> width_of("job"), width_of("日本")
    (3, 4)
    """
    if text.isascii():
        return len(text)
    from rich.cells import cell_len  # imported here, because most output is ASCII

    return cell_len(text)


def cut(text: str, width: int) -> str:
    """Return the text, or its start and an ellipsis if it is wider than `width`.

    >>> cut("disk full", 6), cut("日本語", 4)
    ('disk…', '日…')
    """
    if width_of(text) <= width:
        return text
    from rich.cells import set_cell_size

    return set_cell_size(text, width - 1).rstrip() + "…"


def wrap(line: str, width: int, indent: int | None = None) -> list[str]:
    r"""Break a line at blanks. All lines but the first are indented, by default to the text after a label.

    An advised command that must be broken gets backslashes, so that it can be pasted into a shell. A name or an
    address is never broken: if it is wider than the terminal, the terminal wraps it, and it is copied in one piece.
    A comment after a command gets lines of its own, and each begins with #.

    >>> print("\n".join(wrap("repair  peercron job backfill a --from 1 --to 2", 36)))
    repair  peercron job backfill a \
            --from 1 --to 2
    """
    if width_of(line) <= width:
        return [line]
    if indent is None:
        label = _LABEL.match(line)
        indent = label.end() if label and label.end() <= LABEL_WIDTH_MAX else len(line) - len(line.lstrip(" ")) + 2
    indent = min(indent, width // 2)
    if commented := _COMMENTED.search(line):
        import textwrap

        comment = textwrap.wrap(
            line[commented.end() :], max(1, width - indent - 2), break_on_hyphens=False, break_long_words=False
        )
        return [*wrap(line[: commented.end(1)], width, indent), *(f"{' ' * indent}# {each}" for each in comment)]
    lines = [""]
    for blanks, piece, continues, is_continued in _pieces(line, width, indent):
        room = width - len(_CONTINUED) * is_continued
        if not lines[-1]:
            lines[-1] = blanks[: max(0, room - width_of(piece))] + piece
        elif width_of(lines[-1] + blanks + piece) <= room:
            lines[-1] += blanks + piece
        else:
            lines[-1] += _CONTINUED * continues
            lines.append(" " * min(indent, room - width_of(piece)) + piece)
    return lines


def _pieces(line: str, width: int, indent: int) -> Iterator[_Piece]:
    for blanks, command, prose in _PHRASE.findall(line):
        phrase = command or prose
        if width_of(phrase) <= width - indent:
            yield _Piece(blanks, phrase)
        elif command:
            parts = _command_parts(command, width - indent - len(_CONTINUED))
            for n, part in enumerate(parts):
                yield _Piece(" " if n else blanks, part, continues=n > 0, is_continued=n < len(parts) - 1)
        else:
            for gap, word in _WORD.findall(blanks + prose):
                first, *others = _word_parts(word, width, width - indent)
                yield _Piece(gap, first)
                yield from (_Piece("", part) for part in others)


def _command_parts(command: str, room: int) -> list[str]:
    """Split a command into its words. An option and its value are one part if they fit on a line."""
    parts: list[str] = []
    for _, word in _WORD.findall(command):
        is_value = bool(parts) and re.fullmatch(r"--\S+", parts[-1]) and not word.startswith("-")
        if is_value and width_of(f"{parts[-1]} {word}") <= room:
            parts[-1] += f" {word}"
        else:
            parts.append(word)
    return parts


def _word_parts(word: str, width: int, room: int) -> list[str]:
    """Split a word that is wider than the terminal, if it may be a sentence of a language without blanks."""
    if word.isascii() or width_of(word) <= width:
        return [word]
    from rich.cells import chop_cells

    return chop_cells(word, max(2, room))
