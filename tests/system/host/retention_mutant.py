"""The mutant of the rule that data does not age when the clock jumps."""

from unittest.mock import patch

from peercron.system.host.retention_clock import RetentionClock


def ageing_by_the_wall_clock():
    return patch.object(RetentionClock, "now_ms", lambda _clock, wall_ms, _now_s: wall_ms)
