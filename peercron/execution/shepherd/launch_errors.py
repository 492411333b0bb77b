"""The error of a command that cannot be started."""

from __future__ import annotations

#: Exit codes that mean that the command did not start. A shell uses the same ones.
NOT_FOUND = 127
NOT_STARTED = 126


class LaunchError(Exception):
    """The command cannot be started. `code` is the exit code that a shell would give."""

    def __init__(self, message: str, code: int = NOT_STARTED) -> None:
        self.code = code
        super().__init__(message)
