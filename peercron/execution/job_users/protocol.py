"""Messages between a stand-in and its keeper. The keeper may be of the next release, so keys only get added.

1. The stand-in sends a `Request`, as one line.
2. The keeper answers with one line: {"refused": why}, or {} and the write end of a `DeathSignal`.
3. The stand-in sends one byte with the `Descriptors`. The command starts. Each further byte asks for TERM.
4. The keeper writes parts of a `Report` to the shepherd, one in each line.
"""

from __future__ import annotations

from typing import Final, NamedTuple, TypedDict

from peercron.execution.guardian.protocol import Launch

#: How long each side waits for the other before the start. systemd accepts nothing while it is being upgraded.
START_S: Final = 120.0


class Request(TypedDict):
    #: Its `user` is never empty. Its `env` has only literal values.
    launch: Launch
    #: The variables that every command gets from the node.
    inherited: dict[str, str]


class Descriptors(NamedTuple):
    input: int
    output: int
    #: See `ChildPipes.error`.
    error: int
    report: int
    #: See `GuardianContext.lock`.
    lock: int
    #: See `ChildPipes.error_output`. -1 is not sent.
    error_output: int = -1

    @property
    def numbers(self) -> list[int]:
        return [number for number in self if number >= 0]


class Report(TypedDict, total=False):
    """`status` and `ended_at` come when the command has ended. The others come with `is_over`, at the end."""

    status: int
    ended_at: float
    is_over: bool
    #: True: processes go on in the background, and the stand-in stays with them.
    is_released: bool
    #: Why the command failed, and the exit code to report. None: the status alone decides.
    failure: tuple[str, int | None] | None
    #: Why the keeper has ended the command without an order.
    why: str
    #: The processes that the command's run waits for. It comes before `status`, and only once for each change.
    waits_for: str
    result: str
    result_dropped: str
    cpu_ms: int
    peak_bytes: int
