"""peercron health: the results of the jobs' health checks on each node."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from peercron.cli.errors import DEGRADED, OK
from peercron.cli.name_hints import name_of
from peercron.cli.options import Options, common, options_of
from peercron.cli.output import Column, format_instant, in_zone, print_message, print_rows, short_name
from peercron.cli.terminal.job_output import plain_reason
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.formats.api.health_checks import Health


@click.command()
@click.argument("job", required=False, callback=name_of("job"))
@common()
def health(job: str | None) -> int:
    """Show the results of the health checks of all jobs, or of JOB. Exit code 5 if a check does not pass."""
    options = options_of()
    listed = options.get(routes.LIST_HEALTH, job=job or None)
    rows = listed["health"]
    if rows or not options.for_people:
        print_rows(options, rows, _columns(options), name="check")
    else:
        options.found_nothing = True
        missing = f"job {job} has no checks" if job else "no job has checks"
        print_message(options, f"{missing}; add them with `checks` in jobs.toml")
    return OK if all(row["well"] for row in rows) else DEGRADED


def _columns(options: Options) -> tuple[Column[Health], ...]:
    return (
        Column("JOB", lambda row: short_name(row["job"])),
        Column("NODE", lambda row: row["node"]),
        Column("CHECK", lambda row: row["check"]),
        Column("RESULT", _verdict),
        Column("SINCE", lambda row: format_instant(row["since"], options), priority=2),
        Column("WHY", lambda row: plain_reason(in_zone(row["reason"]).partition(": ")[2]), below=True),
        Column("OBSERVERS", _observers, wide=True),
    )


def _verdict(row: Health) -> str:
    return {True: "passed", False: "failed", None: "unknown"}[row["well"]]


def _observers(row: Health) -> str:
    observers = row["observers"]
    return ", ".join(f"{each['node']} {'passed' if each['well'] else 'failed'}" for each in observers) or "–"


def summary_by_node(rows: list[Health], *, of_one_job: bool = False) -> dict[str, str]:
    """Return a summary for each node: the checks that do not pass on that node, or "healthy" if all pass.

    With `of_one_job`, the texts leave out the name of the job.

    >>> row = {"job": "default/a", "check": "port", "node": "n1", "well": True, "reason": ""}
    >>> summary_by_node([row, row | {"check": "web", "well": False, "reason": "check web: refused"}])
    {'n1': 'a/web failed: refused'}
    """
    failing: dict[str, list[str]] = {}
    for row in rows:
        of_node = failing.setdefault(row["node"], [])
        if not row["well"]:
            name = row["check"] if of_one_job else f"{short_name(row['job'])}/{row['check']}"
            reason = in_zone(row["reason"]).partition(": ")[2]
            of_node.append(f"{name} {_verdict(row)}" + (f": {reason}" if reason else ""))
    return {node: ", ".join(checks) or "healthy" for node, checks in failing.items()}
