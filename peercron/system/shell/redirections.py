"""Lets bash run a text with `&>` in the place of a shell that lacks it.

dash, the sh of Debian and Ubuntu, reads `backup &> log && rm original` as `backup &` and `> log && rm original`.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Final

from peercron.system.shell.scripts import DEFAULT_INTERPRETER

BASH: Final = "/bin/bash"
PLAIN_SHELLS: Final = ("sh", "dash")
#: With this option, `echo "a\nb"` prints two lines, as in dash. A text may have its `&>` only in quotes or a comment.
_AS_DASH: Final = (BASH, "-O", "xpg_echo")
_KNOW_REDIRECTION: Final = ("bash", "busybox", "mksh", "zsh")


def misreads_redirection(program: str = DEFAULT_INTERPRETER) -> bool:
    """Return whether a program is a shell that lacks `&>` on this host. sh is dash on Debian, and bash on Fedora."""
    real = os.path.realpath(program if "/" in program else f"/bin/{program}")
    return os.path.basename(program) in PLAIN_SHELLS and os.path.basename(real) not in _KNOW_REDIRECTION


def with_bash(argv: Sequence[str], *texts: str) -> list[str]:
    """Return the command, with bash in place of its program if that would misread one of the texts."""
    needs_bash = any("&>" in text for text in texts) and misreads_redirection(argv[0])
    return [*_AS_DASH, *argv[1:]] if needs_bash else list(argv)
