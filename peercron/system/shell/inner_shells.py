"""Refuses an `&` that would lose work in a shell that the node can neither replace nor watch.

That is a shell in a container, and one that another program starts, as in `nice sh -c LINE`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from os.path import basename
from typing import Final

from peercron.core.model.task_kinds import Background, CommandTask
from peercron.first_use import lazy_pattern
from peercron.system.shell.redirections import PLAIN_SHELLS
from peercron.system.shell.scripts import interpreter_of
from peercron.system.shell.words import SH_LIKE, programs_in, shell_and_line

MISREAD: Final = "the sh of Debian and Ubuntu reads &> as &, and goes on before the work is done; write > FILE 2>&1"
CUT_SHORT: Final = (
    "the container ends with its shell, which kills what & has started; add `wait $!`, or for a helper, set "
    'background = "kill"'
)
#: Its group has `&>`, `&` or `wait`. The other branches skip the places where these mean something else.
_OPERATORS: Final = lazy_pattern(
    r"""\\[\s\S]|'[^']*'|"(?:[^"\\]|\\[\s\S])*+"|(?<!\S)\#.*|\$\(\([^)]*|&&|[<>|;]&|(&>|&|(?<![\w./-])wait(?![\w./-]))"""
)


def flaw_of_inner_shells(task: CommandTask) -> str:
    """Return why a task would lose work, or "".

    >>> [bool(flaw_of_inner_shells(CommandTask(shell=f"nice {each} -c 'a &> log'"))) for each in ("sh", "bash")]
    [True, False]
    """
    if (container := task.container) is not None:
        return _flaw_in_container((container.entrypoint, *container.command), task.background)
    if not any("&>" in text for text in (task.shell, task.script, *task.argv)):
        return ""
    return MISREAD if any("&>" in _OPERATORS.findall(line) for line in _inner_lines(task)) else ""


def _flaw_in_container(argv: Sequence[str], background: Background) -> str:
    name, line = shell_and_line(argv)
    operators = [each for each in _OPERATORS.findall(line) if each]
    if name in PLAIN_SHELLS and "&>" in operators:
        return MISREAD
    is_unawaited = [each for each in operators if each != "&>"][-1:] == ["&"]
    return CUT_SHORT if is_unawaited and background is not Background.KILL else ""


def _inner_lines(task: CommandTask) -> Iterator[str]:
    """Yield the lines that a task lets another program give to sh."""
    name, text = shell_and_line(task.argv)
    if name in PLAIN_SHELLS and basename(task.argv[0]) != name:
        yield text
    if not task.argv and basename(interpreter_of(task.script)[0]) in SH_LIKE:
        text = task.shell or task.script
    for program in programs_in(text.partition("<<")[0]):  # a here-document need not be for a shell
        name, line = shell_and_line([program.name, *program.arguments])
        if name in PLAIN_SHELLS:
            yield line
