"""Failure detector: decides how long the leader may be silent before it counts as lost.

On a busy machine heartbeats arrive late, because the leader or this member waits for the processor. So the time-out
adapts to the delays that this member has measured recently.
"""

from __future__ import annotations

import math
from typing import Final

from peercron.first_use import dataclass

#: Time-out = heartbeat interval + DELAYS * the longest recent delay of the leader's messages. The result is clamped
#: between a minimum and a maximum.
DELAYS: Final = 4
#: A measured delay decays exponentially, to half its value after this time.
HALF_LIFE_S: Final = 60.0


@dataclass(slots=True)
class FailureDetector:
    """Measures the delays of one leader's messages. Times are in seconds, on the monotonic clock.

    Args:
        heartbeat_s: the heartbeat interval. If the gap between two messages is longer, the excess counts as a delay.
        min_timeout_s: the time-out while the messages are on time.
        max_timeout_s: the longest time-out.
    """

    heartbeat_s: float
    min_timeout_s: float
    max_timeout_s: float
    _heard_s: float = -math.inf
    #: The longest recent delay of a message of the leader, as of `_heard_s`. A delay counts less as time passes.
    _delay_s: float = 0.0

    @property
    def timeout_s(self) -> float:
        """How long the leader may be silent."""
        return min(self.max_timeout_s, max(self.min_timeout_s, self.heartbeat_s + DELAYS * self._delay_s))

    @property
    def silent_at_s(self) -> float:
        """The time at which the leader counts as lost, unless another message comes before."""
        return self._heard_s + self.timeout_s

    def heard(self, now_s: float) -> None:
        """Record a message of the leader."""
        silence_s = now_s - self._heard_s
        if silence_s < math.inf:
            faded_s = self._delay_s * 0.5 ** (silence_s / HALF_LIFE_S)
            self._delay_s = max(faded_s, min(silence_s, self.max_timeout_s) - self.heartbeat_s)
        self._heard_s = now_s

    def disconnected(self) -> None:
        """Treat the leader as lost until its next message."""
        self._heard_s = -math.inf
