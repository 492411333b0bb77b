"""Constants that several planners use."""

from __future__ import annotations

from typing import Final

#: Due time for work that must be done immediately. It is earlier than any real timestamp.
AT_ONCE: Final = -1

#: How long the planner waits before a retry if a command was refused for an unexpected reason, or if the slots of a job
#: cannot be computed. Without this delay, a bug would make the leader retry in a tight loop.
REST_MS: Final = 60_000
#: The same while the leader has no session, which can last for seconds after its restart.
SESSION_REST_MS: Final = 100
