"""Times of day that a cron expression matches, in seconds since midnight."""

from __future__ import annotations

from bisect import bisect_left, bisect_right

from peercron.core.struct_rows import as_struct


@as_struct
class TimesOfDay:
    """The matching seconds of a day: every combination of an hour, a minute and a second."""

    hours: tuple[int, ...]
    minutes: tuple[int, ...]
    seconds: tuple[int, ...]

    def first(self) -> int:
        return self.hours[0] * 3600 + self.minutes[0] * 60 + self.seconds[0]

    def last(self) -> int:
        return self.hours[-1] * 3600 + self.minutes[-1] * 60 + self.seconds[-1]

    def as_bits(self) -> int:
        """Return a number in which bit n is set if second n of the day matches."""
        minute = sum(1 << second for second in self.seconds)
        hour = sum(minute << each * 60 for each in self.minutes)
        return sum(hour << each * 3600 for each in self.hours)

    def first_after(self, second: int) -> int | None:
        """Return the first matching second after the given one, or None if the day has no later match."""
        hours, minutes, seconds = self.hours, self.minutes, self.seconds
        hour, rest = divmod(second + 1, 3600)
        minute, second = divmod(rest, 60)
        if hour in hours:
            if minute in minutes and second <= seconds[-1]:
                return hour * 3600 + minute * 60 + seconds[bisect_left(seconds, second)]
            if minute < minutes[-1]:
                return hour * 3600 + minutes[bisect_right(minutes, minute)] * 60 + seconds[0]
        if hour < hours[-1]:
            return hours[bisect_right(hours, hour)] * 3600 + minutes[0] * 60 + seconds[0]
        return None

    def last_through(self, second: int) -> int | None:
        """Return the last matching second up to the given one, inclusive, or None if the day has no such match."""
        hours, minutes, seconds = self.hours, self.minutes, self.seconds
        hour, rest = divmod(second, 3600)
        minute, second = divmod(rest, 60)
        if hour in hours:
            if minute in minutes and second >= seconds[0]:
                return hour * 3600 + minute * 60 + seconds[bisect_right(seconds, second) - 1]
            if minute > minutes[0]:
                return hour * 3600 + minutes[bisect_left(minutes, minute) - 1] * 60 + seconds[-1]
        if hour > hours[0]:
            return hours[bisect_left(hours, hour) - 1] * 3600 + minutes[-1] * 60 + seconds[-1]
        return None
