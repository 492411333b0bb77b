"""The ways in which a message is not sent."""

from __future__ import annotations

from typing import Final

OUTPUT_REMOVED: Final = "an output was removed before it was mailed, as for --output-max"


class NotSent(Exception):
    """The receiver has not confirmed the whole message. The error says why.

    `retry_after_s`: the pause that the receiver has asked for. 0: none. `is_temporary`: a mail server has asked for a
    later try, as greylisting does. `status`: the HTTP status of the answer, if it is known.
    """

    def __init__(self, why: str, retry_after_s: float = 0.0, *, is_temporary: bool = False, status: int = 0) -> None:
        super().__init__(why)
        self.retry_after_s, self.is_temporary, self.status = retry_after_s, is_temporary, status


class Rejected(NotSent):
    """The receiver refuses this message, and repeating it alone cannot help.

    Services give the same answers for a wrong key or sender, which stops all messages until it is corrected. So a
    message is given up only after the receiver has accepted a plain notice in its place.
    """


class TooLarge(Rejected):
    """The receiver refuses this message because of its size."""


class NotHandedOver(NotSent):
    """The receiver has certainly not taken the message from this node. So another node can try without a duplicate."""


class MeansMissing(NotHandedOver):
    """This node lacks a setting, a program, a file or a variable that the message needs."""


class ServerUnusable(ConnectionError):
    """The connection to a mail server, its TLS or its login has failed, before any mail was offered."""
