"""peercron job revisions, rollback and move: the changes of a job, the way back, and another name."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

import click

from peercron.cli.administration.completion import named
from peercron.cli.options import Options, common, confirm, options_of, yes_option
from peercron.cli.output import (
    Column,
    fitted,
    print_line,
    print_message,
    print_record,
    print_result,
    print_rows,
    short_name,
    uses_colors,
)
from peercron.cli.route_paths import job_parameters
from peercron.formats.api import routes
from peercron.system.text.control_characters import printable

if TYPE_CHECKING:
    from peercron.formats.api.revisions import (
        RevisionList,
        RevisionView,
        RevisionWithDefinition,
        RolledBack,
    )

_COLORS: Final = {"-": "red", "+": "green"}


@click.command()
@named("name")
@click.argument("numbers", nargs=-1, type=click.IntRange(1), metavar="[REVISION [REVISION]]")
@common()
def revisions(name: str, numbers: tuple[int, ...]) -> None:
    """Show who changed a job, what and when.

    With one REVISION, show its changes as a diff. With two, show the changes from the first to the second.
    """
    options = options_of()
    match numbers:
        case ():
            _print_list(options, options.get(routes.LIST_REVISIONS.of(name)))
        case (number,):
            _print_revision(
                options, options.get(routes.GET_REVISION.at(job_parameters(name) | {"number": str(number)}))
            )
        case (first, second):
            compared = options.get(routes.COMPARE_REVISIONS.of(name), **{"from": first, "to": second})
            print_result(options, compared, f"revision {first} to {second}: {compared['summary']}", name="job")
            _print_diff(options, compared["diff"])
        case _:
            raise click.UsageError("give at most two revisions")


def _print_list(options: Options, answer: RevisionList) -> None:
    zone = options.zone
    columns: tuple[Column[RevisionView], ...] = (
        Column("REV", lambda row: str(row["number"])),
        Column(f"TIME ({zone.name})", lambda row: f"{zone.local(row['at']):%Y-%m-%d %H:%M}" if row["at"] else "–"),
        Column("AUTHOR", lambda row: row["author"] or "–", priority=1),
        Column("SOURCE", lambda row: row["source"] or "–", wide=True),
        Column("RUNS", lambda row: str(row.get("runs", "–")), priority=3),
        Column("FAILED", lambda row: str(row.get("failed", "–")), priority=2),
        Column("CHANGE", lambda row: row["summary"], min_width=30),
    )
    print_rows(options, answer["revisions"], columns, name="number")


def _print_revision(options: Options, row: RevisionWithDefinition) -> None:
    lines = [
        ("revision", f"{row['number']}{' (current)' * row['current']}"),
        ("time", options.zone.phrase(row["at"]) if row["at"] else ""),
        ("author", row["author"]),
        ("source", row["source"]),
        ("runs", f"{row['runs']}, {row['failed']} failed" if "runs" in row else ""),
        ("change", row["summary"]),
    ]
    print_record(options, row, lines, name="number")
    _print_diff(options, row["diff"] or [f"  {line}" for line in row["toml"].splitlines()])


def _print_diff(options: Options, lines: Iterable[str]) -> None:
    if not options.for_people:
        return
    for line in map(printable, lines):
        click.secho(fitted(line, options, indent=4), fg=_COLORS.get(line[:1]), color=uses_colors(options))


@click.command()
@named("name")
@click.argument("number", required=False, type=click.IntRange(1), metavar="[REVISION]")
@click.option("--dry-run", is_flag=True, help="Only show what would change.")
@yes_option
@common()
def rollback(name: str, number: int | None, dry_run: bool, yes: bool) -> None:
    """Restore an earlier revision of a job.

    Without REVISION, restore the one before the current one. The job gets a new revision, and keeps its name, its owner
    and its pause. If somebody changes the job while you read the diff, nothing is restored.
    """
    from peercron.client.request_encoding import revision_header
    from peercron.formats.api import revisions as api

    options, path = options_of(), job_parameters(name)
    row: RolledBack = options.call(api.ROLL_BACK, api.RollbackBody(number, dry_run=True), path)
    _print_diff(options, row["diff"])
    for note in row["notes"]:
        print_message(options, f"note: {options.zone.sentences(note)}")
    restored = f"revision {row['restored']}"
    if not row["changed"]:
        print_result(options, row, f'job "{name}" has the definition of {restored} already', name="job")
    elif dry_run:
        print_result(options, row, f"would restore {restored} as revision {row['revision_number']}", name="job")
    else:
        confirm(f"restore {restored} of {name}?", yes=yes)
        row = options.call(
            api.ROLL_BACK, api.RollbackBody(row["restored"]), path, headers=revision_header(row["revision"])
        )
        print_result(options, row, f"restored {restored} as revision {row['revision_number']}", name="job")


@click.command()
@named("name")
@click.argument("new_name")
@common()
def move(name: str, new_name: str) -> None:
    """Give a job another name or namespace.

    The job keeps its runs, revisions, problems and flows, and no slot is lost or run twice. If a file has the job,
    change the name there too.
    """
    options = options_of()
    namespace, _, last = new_name.rpartition("/")
    body = ({"namespace": namespace} if namespace else {}) | {"name": last}
    row = options.connection().ask(routes.MOVE_JOB.of(name), body)
    print_result(options, row, f'job "{name}" is now "{short_name(row["key"])}"', name="key")
    for note in row.get("notes", ()):
        print_line(f"note: {note}", err=True)
