"""Waits until a member has handed over the outputs, runs and audit entries that only it has."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Final

from peercron.cli.options import Options
from peercron.cli.output import print_line
from peercron.errors import Refused

if TYPE_CHECKING:
    from peercron.formats.api.members import Handover

POLL_S: Final = 0.5
#: Added to the timeout, because the asked node waits this long for a member that hangs.
ANSWER_S: Final = 6.0
#: The progress is printed after each this many questions.
POLLS_PER_LINE: Final = 6
#: The wait ends after this many questions without progress. A copier that has failed tries again within this time.
STALLED_POLLS_MAX: Final = 120
#: A member that has answered before may fail to answer this often in a row.
UNANSWERED_POLLS_MAX: Final = 6


def ask(options: Options, member: str) -> Handover | None:
    """Hasten the handover, and return its state. None: there is no such member."""
    from peercron.formats.api import members as api
    from peercron.formats.api.endpoint import NoQuery

    try:
        return options.call(api.HAND_OVER, NoQuery(), {"name": member}, answer_s=ANSWER_S, again=True)
    except Refused:  # the command's own request gives a better reason
        return None


def wait(options: Options, member: str, first: Handover) -> Handover:
    """Return the state once the handover is done, or makes no more progress. Prints the progress on stderr."""
    last, least, polls, stalled, unanswered = first, _left(first), 0, 0, 0
    while last["state"] == "copying" and stalled < STALLED_POLLS_MAX:
        time.sleep(POLL_S)  # noqa: TID251 - the command line has no event loop
        if (found := ask(options, member)) is None:
            break
        unanswered = unanswered + 1 if found["state"] == "unknown" else 0
        if 0 < unanswered < UNANSWERED_POLLS_MAX:
            continue
        last, polls = found, polls + 1
        least, stalled = (_left(last), 0) if _left(last) < least else (least, stalled + 1)
        if polls % POLLS_PER_LINE == 0 and last["state"] == "copying" and options.for_people:
            print_line(f"handing over: {last['detail']}", err=True)
    return last


def _left(handover: Handover) -> int:
    return sum(count or 0 for count in (handover["outputs"], handover["runs"], handover["audit_entries"]))
