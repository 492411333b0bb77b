"""The titles of messages: one line that says what has happened to a job, a node, a queue or the cluster."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from peercron.core.model.alerts import COUNTED, OF_JOBS, Notice, NoticeKind, ProblemKind
from peercron.core.model.problem_kinds import KINDS
from peercron.core.names import short_name
from peercron.core.reasons import words
from peercron.core.schedule.zones import zone_named
from peercron.system.redaction.credentials import without_run_tokens
from peercron.system.text.control_characters import printable
from peercron.system.text.time_zones import named_zone
from peercron.views.json_rows import instant

#: Kinds of notices which say that a problem is over.
OVER: Final = frozenset({NoticeKind.RECOVERED, NoticeKind.GONE, NoticeKind.ENDED})


def thing_of(kind: ProblemKind) -> str:
    """Return the sort of subject that has problems of this kind."""
    return KINDS[kind].subject


def title_of(notice: Notice) -> str:
    """Return one line that says what a notice reports."""
    problem = notice.problem
    who = f"{thing_of(problem.kind)} {short_name(problem.subject)}"
    if notice.kind is NoticeKind.ENDED:
        return f"{who}: {event_of(notice)}: {sentence(notice.why)}"
    is_reminder = notice.kind is NoticeKind.REMINDER and problem.kind is not ProblemKind.ERROR_OUTPUT  # its text is new
    return f"{'reminder: ' * is_reminder}{who} {_event_in_detail(notice)}"


def title_of_subject(notices: Sequence[Notice]) -> str:
    """Return one line that says how a subject is after these notices. It names only the open problems, if any is."""
    first, *others = deciding(notices)
    opened = {each.problem.kind for each in notices if each.kind is NoticeKind.OPENED}
    if first.kind is NoticeKind.RECOVERED and opened:
        before = "failed" if ProblemKind.FAILED in opened else "had a problem"
        return f"{thing_of(first.problem.kind)} {short_name(first.problem.subject)} {before}, but {event_of(first)}"
    return " and ".join([title_of(first), *map(_event_in_detail, others)])


def deciding(notices: Sequence[Notice]) -> list[Notice]:
    """Return the last notice of each problem that is still open, the newest first. If none is, return the last one.

    `notices`: about one subject, the oldest first.
    """
    last = {notice.problem.kind: notice for notice in notices}
    still_open = [
        notice for notice in reversed(notices) if notice.kind not in OVER and last[notice.problem.kind] is notice
    ]
    return still_open or [notices[-1]]


def event_of(notice: Notice) -> str:
    """Return the words that follow the name of the subject. Similar notices of different subjects share them."""
    said = KINDS[notice.problem.kind]
    if notice.kind is NoticeKind.GONE:
        return "was deleted" if notice.problem.kind in OF_JOBS else "was removed or renamed"
    if notice.kind is NoticeKind.ENDED:
        return f"alert about {said.noun} closed"
    return said.recovered if notice.kind is NoticeKind.RECOVERED else said.words


def _event_in_detail(notice: Notice) -> str:
    problem = notice.problem
    if notice.kind in OVER:
        return event_of(notice)
    step = f" at step {short_name(problem.step)}" if problem.step else ""
    times = f" ({problem.count} times)" if problem.count > 1 and problem.kind in COUNTED else ""
    return event_of(notice) + step + times


def sentence(reason: str, timezone: str = "") -> str:
    """Return a reason as one line without control characters or tokens of runs, with its instants in a time zone."""
    return printable(without_run_tokens(named_zone(timezone).sentences(words(reason))))


def local_time(text: str | int, timezone: str) -> str:
    """Return an instant as text in the local time of a time zone.

    >>> local_time("2026-12-18T01:04:00.000Z", "Europe/Berlin"), local_time(1_797_555_840_000, "")
    ('2026-12-18 02:04 Europe/Berlin', '2026-12-18 01:04 UTC')
    """
    at = datetime.fromisoformat(text if isinstance(text, str) else str(instant(text)))
    zone = zone_named(timezone or "UTC") or zone_named("UTC")
    return f"{at.astimezone(zone):%Y-%m-%d %H:%M} {zone}"
