"""The list of problems and its verdict, as `status` and `top` show them."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias, TypedDict

from peercron.cli.output import Column, in_zone, short_name
from peercron.cli.terminal.job_output import plain_reason
from peercron.errors import PeercronError
from peercron.formats.api import routes
from peercron.formats.service_steps import received
from peercron.units import counted
from peercron.views.problems.repair_texts import repair_text

if TYPE_CHECKING:
    from peercron.client import Connection
    from peercron.formats.api.cluster import Status
    from peercron.formats.api.problems import ProblemGroup, Problems
    from peercron.formats.api.repairs import Wording

VERDICTS: Final = {"attention": "needs attention", "no_leader": "no leader", "not_planning": "plans no slots"}
#: A narrow terminal may cut the words of a problem to this width.
WORDS_WIDTH_MIN: Final = 30
#: The notes with which a node ends the reason of a problem. Nodes of release 0.7.0 have no field for them.
_NOTES: Final = re.compile(
    r"(; a later slot succeeded|; a later success does not make up for it)?(; runs again now)?\Z"
)


class Unavailable(NamedTuple):
    """The node has not sent its problems, so there may be any."""

    #: A line for users that says why.
    text: str


#: The result of `fetch_problems`. None: it has not been called yet.
Fetched: TypeAlias = "Problems | Unavailable | None"


class ProblemRow(TypedDict):
    """One problem of one job, node, queue or group."""

    words: str
    subject: str
    why: str
    command: str
    recovered: bool


COLUMNS: Final[tuple[Column[ProblemRow], ...]] = (
    Column("NAME", lambda row: short_name(row["subject"])),
    Column("PROBLEM", lambda row: row["words"], min_width=WORDS_WIDTH_MIN),
    Column("WHY", lambda row: row["why"], below=True),
    Column("TO REPAIR IT", lambda row: row["command"] or "–", below=True),
)


def fetch_problems(connection: Connection) -> Fetched:
    """Return the problems as the answering node sees them, or why the request has failed."""
    try:
        problems = connection.ask(routes.LIST_PROBLEMS, params={"consistency": "stale"})
    except PeercronError as error:
        return Unavailable(f"cannot list the problems: {error.message}; try again, or run `peercron doctor`")
    return problems


def verdict_text(cluster: Status, problems: Fetched) -> str:
    """Return the verdict in words. Without the problems, it is derived from the status."""
    if cluster["leader"] is None:
        return VERDICTS["no_leader"]
    if not cluster.get("planning", True):
        return VERDICTS["not_planning"]
    if not cluster.get("healthy") or "workers_awaited" in cluster.get("note_codes", ()):
        return "degraded"
    if isinstance(problems, dict):
        return VERDICTS.get(problems["verdict"], problems["verdict"])
    if "workers" in cluster and cluster["workers"]["counts"]["lost"]:
        return "degraded"
    return "problems unknown" if isinstance(problems, Unavailable) else "healthy"


def kind_text(kind: str, wording: Wording | None) -> str:
    """Return the words that follow the name of a problem's subject."""
    return kind.replace("_", " ") if wording is None else wording["words"]


def why_text(reason: str, error_line: str) -> str:
    """Return a reason with the error line, before the notes that follow the reason."""
    from peercron.system.text.error_lines import with_error_line

    first = _NOTES.sub("", reason)
    error_line = "" if first.endswith(error_line) else error_line  # the reason of a Python job is its exception
    return plain_reason(with_error_line(in_zone(first), error_line) + reason[len(first) :]) or "–"


def problem_rows(problems: Fetched) -> list[ProblemRow]:
    """Return a row for each job that a problem names, or for its subject. The most urgent come first."""
    return [row for group in (problems["problems"] if isinstance(problems, dict) else ()) for row in _rows_of(group)]


def _rows_of(group: ProblemGroup) -> list[ProblemRow]:
    kind = group["kind"]
    words = "failed" if "flow" in group else kind_text(kind, group.get("wording"))  # the subject is the failed step

    def row(subject: str, reason: str, command: str) -> ProblemRow:
        why = why_text(reason, group["last_line"])
        return ProblemRow(words=words, subject=subject, why=why, command=command, recovered="recovered" in group)

    others = group["jobs"][1:] if kind != "disconnected" else ()
    command = received(repair_text(group.get("repair")) or group["command"], group.get("steps"))
    return [
        row(group["subject"], group["reason"], command),
        *(row(job["key"], job["reason"], repair_text(job.get("repair"))) for job in others),
    ]


def left_out_text(problems: Fetched, shown: int) -> str:
    """Return a line about the problems after the first `shown` rows, or "" if there are none."""
    if not isinstance(problems, dict):
        return ""
    sizes = [1 if group["kind"] == "disconnected" else max(1, group["job_count"]) for group in problems["problems"]]
    left = sum(sizes) + problems["more"] - shown
    return f"and {'at least ' * bool(problems['more'])}{counted(left, 'more problem')}: peercron report" * (left > 0)
