"""Run logs by line: parts of an attempt's output, and the matches of a text in all of it."""

from typing import Annotated, Final, NotRequired, TypedDict

from msgspec import Meta

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, Reads
from peercron.formats.api.field_types import Count, Number, Query, parsed_by
from peercron.formats.api.history import searched_text

#: A request may ask for this many lines in each direction.
LINES_MAX: Final = 1_000
#: `LogMatches.parts` divides an output into this many parts.
MAP_PARTS: Final = 200


class LogGap(TypedDict):
    """The part of an output that was dropped because of its size. It may begin and end inside a line.

    line: number of the first line after the gap
    lines: how many numbers the gap leaves out before that line; 0 without ?gaps=1
    bytes: size of the gap
    """

    line: Number
    lines: Count
    bytes: Number


class LostLines(LogGap):
    """A part of an output that is damaged in every place. It may begin and end inside a line."""

    why: str


class LogLines(TypedDict):
    """Consecutive lines of an output. A line feed ends a line, and the first line has number 1.

    attempt: number of the attempt; 0: the run has none
    first: number of the first of `lines`
    lines: the lines as they were written, with escape sequences, without their line feeds; of a line of more than
        1 MiB, the beginning and the end
    numbers: the number of each of `lines`
    times: the Unix time in ms at which each of `lines` began; null: it is unknown
    gap: the part of the whole output that was dropped; null: none
    style: the escape sequences that set the colour with which the first of `lines` begins
    total: number of the last line of the output so far
    bytes: size of the output so far, with its gap
    ended: true if the attempt is over; else the last line may grow, and more may follow
    full: always false
    error_line: if the attempt has failed or timed out, the number of the line that says why; else null
    missing: why only the end of the output is known, or nothing of it; the numbers then count the known lines; empty:
        the output is whole
    lost_end: why the output may have had more lines than are known, as after a power cut; else missing
    lost: with ?lost=1, the damaged parts that were passed over; missing: none
    """

    attempt: Count
    first: Number
    lines: list[str]
    numbers: list[Number]
    times: list[Count | None]
    gap: LogGap | None
    style: str
    total: Count
    bytes: Count
    ended: bool
    full: bool
    error_line: Number | None
    missing: str
    lost_end: NotRequired[str]
    lost: NotRequired[list[LostLines]]


class MatchingLine(TypedDict):
    """A line that has the text.

    count: number of matches in this line
    text: the line as it is shown, or its part around the first match; only with ?excerpts=1
    time_ms: the Unix time at which the line began; only with ?excerpts=1, and if it is known
    """

    line: Number
    count: Number
    text: NotRequired[str]
    time_ms: NotRequired[Count]


class LogMatches(TypedDict):
    """The matches of a text in an output.

    attempt: number of the attempt; 0: the run has none
    count: number of matches in the whole output
    before: number of matches before the first of `lines`
    parts: if the output is divided into 200 parts with equally many kept lines, those that have a match; the first is 0
    total: number of the last line that was searched
    missing: why only the end of the output was searched, or nothing of it; empty: the output is whole
    lost_end: why the output may have had more lines than are known, as after a power cut; else missing
    lost: with ?lost=1, the damaged parts that were passed over; missing: none
    """

    attempt: Count
    count: Count
    before: Count
    lines: list[MatchingLine]
    parts: list[Count]
    total: Count
    missing: str
    lost_end: NotRequired[str]
    lost: NotRequired[list[LostLines]]


class LinesQuery(Query):
    """Which lines are read. If they are long, the response has fewer.

    attempt: number of the attempt; 0: the newest
    line: number of the line around which is read; 0: the error line, or else the last line
    before: maximum number of lines before that line
    limit: maximum number of lines from that line on
    gaps: dropped lines count too, so that a line keeps its number; else a line with a note stands for a gap
    lost: with ?gaps=1, pass over damaged parts; else only the end of a damaged output is known
    """

    attempt: int = 0
    line: int = 1
    before: Annotated[int, Meta(le=LINES_MAX)] = 0
    limit: Annotated[int, Meta(le=LINES_MAX)] = 100
    gaps: bool = False
    lost: bool = False


class MatchesQuery(Query):
    """Which text is searched, and which matches are listed.

    text: the text to find; it is no pattern, and case does not matter
    attempt: number of the attempt; 0: the newest
    line: number of the line around which matches are listed
    limit: maximum number of listed lines before that line, and also from that line on
    excerpts: also send the text and the time of each listed line
    gaps: number the lines as the route of lines does with ?gaps=1
    lost: with ?gaps=1, pass over damaged parts; else only the end of a damaged output is known
    onward: search only from that line on, until `limit` lines are found; the counts then cover only this part
    """

    text: Annotated[str, Meta(examples=["refused"]), parsed_by(searched_text)]
    attempt: int = 0
    line: int = 1
    limit: Annotated[int, Meta(le=LINES_MAX)] = 100
    excerpts: bool = False
    gaps: bool = False
    lost: bool = False
    onward: bool = False


_LOG: Final = "/v1/runs/{id:[^:]+}/log"

READ_LINES: Final = Endpoint[LinesQuery, LogLines](
    "readRunLogLines", "GET", f"{_LOG}/lines", Scope.READ, Access.ID, reads=Reads.ONCE, extra_errors=(409,)
)
FIND_MATCHES: Final = Endpoint[MatchesQuery, LogMatches](
    "findRunLogMatches", "GET", f"{_LOG}/matches", Scope.READ, Access.ID, reads=Reads.ONCE, extra_errors=(409,)
)
