"""Shows text that a job has printed without its escape sequences."""

from __future__ import annotations

import re


def plain_output(output: str) -> str:
    r"""Return the lines of an output as a terminal would show them, without colors.

    >>> plain_output("10 %\r\x1b[31m100 %\x1b[m\ndone")
    '100 %\ndone'
    """
    from peercron.system.text.terminal_text import shown_line

    return "\n".join(map(shown_line, output.split("\n")))


def plain_reason(reason: str) -> str:
    r"""Return a reason that may quote a line of output as one line, without escape sequences.

    Nothing is overwritten, because the start of the reason is not part of the output.

    >>> plain_reason("exit code 1: 10 %\r\x1b[K\x1b[31mdisk\tfull\x1b(B\x1b[m")
    'exit code 1: 10 % disk full'
    """
    if reason.isprintable():
        return reason
    from peercron.system.text.terminal_text import printed_text

    return re.sub(r"[\t\n\r]+", " ", printed_text(reason)).strip()
