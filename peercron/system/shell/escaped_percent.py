r"""Finds a \% that was copied from a crontab. cron removes its backslash, and a shell does so only outside quotes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final

from peercron.first_use import lazy_pattern
from peercron.system.shell.remote_commands import NESTING_MAX
from peercron.system.shell.scripts import interpreter_of
from peercron.system.shell.words import SH_LIKE, Program, program_of, programs_in, shell_and_line

_ESCAPED: Final = lazy_pattern(r"(?<!\\)\\%")
#: Programs that print or send the backslash. For others, such as grep, ssh and psql, it is harmless or has a meaning.
_KEEP_BACKSLASH: Final = ("date", "printf", "stat", "curl", "wget")


@lru_cache(maxsize=16)  # many jobs of a file may share a long script
def note_on_escaped_percent(*, shell: str, argv: tuple[str, ...], script: str) -> str:
    r"""Return what `plan` says about a \% in a task, or "". A task has one of the three arguments."""
    if not any(map(_ESCAPED.search, (shell, script, *argv))):
        return ""
    if script and interpreter_of(script)[0].rpartition("/")[2] not in SH_LIKE:
        return ""
    programs = filter(None, [program_of(argv)]) if argv else _before_here_document(shell or script)
    if (found := next(_with_backslash(programs, NESTING_MAX), None)) is None:
        return ""
    line = f"line {found.line}: " * bool(script)
    return rf"{line}`{found.name}` gets the backslash of \%, which only a crontab needs; write % without it"


def _before_here_document(text: str) -> Iterator[Program]:
    """Yield the programs up to the first here-document, which may be a crontab."""
    return programs_in(text.partition("<<")[0])


def _with_backslash(programs: Iterable[Program], depth: int) -> Iterator[Program]:
    for program in programs:
        if program.name in _KEEP_BACKSLASH and any(map(_ESCAPED.search, program.arguments)):
            yield program
        elif depth and program.name != "ssh":  # the shell of the other host removes more quotes
            inner = _before_here_document(shell_and_line([program.name, *program.arguments])[1])
            yield from (each._replace(line=program.line) for each in _with_backslash(inner, depth - 1))
