"""Rewinds: the cluster's time goes back to that of the clocks, after a wrong clock has moved it ahead.

The instants between the two times are the false future. A stored instant is one of three kinds:

- A timestamp says when something happened. One of the false future becomes the time of the rewind.
- A deadline is the end of a duration. If it was set in the false future, it keeps the time that it had left.
- A date was named by a user or a schedule, and stays.
"""

from __future__ import annotations

from typing import Final

from peercron.core.struct_rows import as_struct

#: Stands for the time at which a deadline was set, if a user has named its date. It is before every rewind.
NAMED: Final = 1

#: The first and the last instant of a period.
Span = tuple[int, int]


@as_struct
class Rewind:
    from_ms: int
    to_ms: int
    #: Index of the command. 0: this is a preview.
    index: int = 0

    @property
    def by_ms(self) -> int:
        return self.from_ms - self.to_ms

    @property
    def token_offset_ms(self) -> int:
        """Return by how much the tokens of mode slice rise. This leaves room for slots that are not reported yet."""
        return 2 * self.by_ms

    def deadline_ms(self, end_ms: int, *, set_ms: int) -> int:
        """Return a deadline after the rewind. `set_ms`: when it was set, or 0 if an older release has set it.

        Such a deadline counts as set in the false future if it has less time left than the rewind would add.

        >>> rewind = Rewind(from_ms=900, to_ms=100)
        >>> [rewind.deadline_ms(930, set_ms=set_ms) for set_ms in (90, NAMED, 900, 0)]
        [930, 930, 130, 130]
        """
        is_false = set_ms > self.to_ms if set_ms else 0 <= end_ms - self.from_ms < self.by_ms
        return max(self.to_ms, end_ms - self.by_ms) if is_false and end_ms > self.to_ms else end_ms
