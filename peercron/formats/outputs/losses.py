"""What a source says of an output that it has, but not whole."""

from __future__ import annotations

from enum import IntEnum


class Loss(IntEnum):
    """Whether a part of an output is lost. A part that is out of reach, or was removed for a limit, is not."""

    NONE = 0
    #: The output was not synced when its node stopped, so its end is unknown.
    POSSIBLE = 1
    #: A file is damaged.
    CERTAIN = 2


class Incomplete(OSError):
    """A source has sent all that it can vouch for, and that is not all. The message says why."""

    def __init__(self, cause: str, loss: Loss = Loss.CERTAIN) -> None:
        super().__init__(cause)
        self.loss = loss


def unknown_end() -> Incomplete:
    return Incomplete("its host stopped before the output was synced", Loss.POSSIBLE)
