"""peercron job apply, plan and export: manage jobs with files (jobs.toml)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import click

from peercron.cli.errors import CHANGES, OK
from peercron.cli.options import Options, common, options_of
from peercron.cli.output import print_line, print_message, print_record, print_rows, short_name
from peercron.cli.progress import while_waiting
from peercron.errors import ConfigError, OutcomeUnknown, Unreachable
from peercron.system.text.credentials import without_passwords
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.jobs_toml import Applied, Change, Plan
    from peercron.formats.jobspec.jobs_toml import JobsFile

#: Even a busy node checks and applies jobs at this rate. A request's timeout grows by 1/JOBS_PER_SECOND s for each job.
JOBS_PER_SECOND = 200
#: Actions that change something, and their signs in the output.
_SIGNS = {"create": "+", "update": "~", "delete": "-"}
#: After a change of one of these keys, the schedule is printed in words.
_SCHEDULE_KEYS = {"schedule", "every", "at", "anchor", "timezone", "dst", "calendar"}
_file = click.option(
    "-f", "--file", required=True, metavar="FILE", help="A jobs.toml or JSON file, or - for standard input."
)
_prune = click.option(
    "--prune", is_flag=True, help="Also delete jobs that are not in the file but have the same `owner` as the file."
)


@contextmanager
def located_problems(file: JobsFile, options: Options) -> Iterator[None]:
    """Add line numbers and job names to a ConfigError. With JSON output, the error stays unchanged."""
    try:
        yield
    except ConfigError as error:
        if options.output in ("json", "jsonl"):
            raise
        from peercron.formats.jobspec.problem_locations import located

        raise located(error, file) from None


def plan_changes(options: Options, document: dict[str, Any], *, prune: bool) -> list[Change]:
    """Return what applying a document would change."""
    try:
        # A plan changes nothing. So if a node does not answer, it is safe to retry on the next node (`again`).
        answer: Plan = _send(options, "plan", document, prune=prune, again=True)
    except OutcomeUnknown as error:
        raise Unreachable(f"{error.message.partition(';')[0]}; a plan changes nothing") from None
    return answer["changes"]


def apply_changes(options: Options, document: dict[str, Any], *, prune: bool) -> Applied:
    """Apply a document, and return the response. Its `changes` lists the changes; `changed` counts changed jobs."""
    answer: Applied = _send(options, "apply", document, prune=prune, again=False)
    return answer


def _send(options: Options, action: str, document: dict[str, Any], *, prune: bool, again: bool) -> Any:
    """Send the file without importing the API, which would load the schema of jobs and slow every deployment."""
    jobs = document.get("jobs")
    count = len(jobs) if isinstance(jobs, list | dict) else 0
    params = {"prune": 1} if prune else {}
    with while_waiting(f"{'planning' if action == 'plan' else 'applying'} {counted(count, 'job')}"):
        connection, answer_s = options.connection(), count / JOBS_PER_SECOND
        return connection.request("POST", f"/v1/{action}", document, params=params, answer_s=answer_s, again=again).json


@click.command()
@_file
@_prune
@click.option("--dry-run", is_flag=True, help="Only show what would change.")
@common()
def apply(file: str, prune: bool, dry_run: bool) -> None:
    """Create or update all jobs of a file. If one of them is invalid, nothing changes."""
    from peercron.formats.jobspec.jobs_toml import open_jobs_file

    options = options_of()
    jobs = open_jobs_file(file)
    with located_problems(jobs, options):
        if dry_run:
            answer: Applied = {"changed": 0, "changes": plan_changes(options, jobs.document, prune=prune)}
        else:
            answer = apply_changes(options, jobs.document, prune=prune)
    print_changes(options, answer["changes"])
    changed = _counts(answer["changes"], "to {}" if dry_run else "{}d")
    if not changed and (count := answer["changed"]):
        # The first answer was lost, so the request was sent again. The second answer has no changes, because the first
        # request had already made them.
        changed = f"{counted(count, 'job')} (the first answer was lost)"
    print_message(options, f"{'would change' if dry_run else 'applied'}: {changed or 'nothing to do'}")


@click.command()
@_file
@_prune
@click.option("--detailed-exitcode", is_flag=True, help="Exit with 10 if `apply` would change something.")
@common()
def plan(file: str, prune: bool, detailed_exitcode: bool) -> int:
    """Show what `apply` would change. Changes nothing."""
    from peercron.formats.jobspec.jobs_toml import open_jobs_file

    options = options_of()
    jobs = open_jobs_file(file)
    with located_problems(jobs, options):
        changes = plan_changes(options, jobs.document, prune=prune)
    print_changes(options, changes)
    counts = _counts(changes, "to {}")
    command = f"peercron apply -f {file}{' --prune' * prune}"
    print_message(options, f"plan: {counts}.   Apply with: {command}" if counts else "no change")
    return CHANGES if counts and detailed_exitcode else OK


def print_changes(options: Options, changes: Sequence[Change]) -> None:
    """Print the planned or applied changes of jobs. Unchanged jobs appear only in formats for programs."""
    if not options.for_people:
        print_rows(options, changes, (), name="job")
        return
    for change in changes:
        if change["action"] in _SIGNS:
            name = short_name(change["job"])
            fields = change.get("fields", {}).items()
            print_line(f"{_SIGNS[change['action']]} {name}{'' if fields else '  ' + change['action']}")
            for key, (before, after) in fields:
                print_line(without_passwords(f"    {key}: {_value_text(before)} → {_value_text(after)}"))
            if not fields or _SCHEDULE_KEYS & change["fields"].keys():
                _print_schedule(options, change)
            for note in change.get("notes", ()):
                print_line(f"    note: {options.zone.sentences(note)}")


def _print_schedule(options: Options, change: Change) -> None:
    if "in_words" not in change:
        return
    runs = [options.zone.local(run) for run in change.get("next", ())]
    form = "%Y-%m-%d %H:%M:%S" if any(run.second for run in runs) else "%Y-%m-%d %H:%M"
    following = f"; next: {', '.join(run.strftime(form) for run in runs)} {options.zone.name}" if runs else ""
    print_line(f"    runs {options.zone.sentences(change['in_words'])}{following}")


def _value_text(value: object) -> str:
    """Format a value in the syntax of jobs.toml, except that a string gets no quotes and None becomes a dash."""
    from peercron.formats.jobspec.jobs_toml import value_to_toml

    return "–" if value is None else value if isinstance(value, str) else value_to_toml(value)


def _counts(changes: Sequence[Change], form: str) -> str:
    """Say how many jobs are created, updated and deleted.

    `form` is a template for the verb: "to {}" gives "2 to create, 1 to delete", and "{}d" gives "2 created, 1 deleted".
    """
    counts = ((action, sum(change["action"] == action for change in changes)) for action in _SIGNS)
    return ", ".join(f"{count} {form.format(action)}" for action, count in counts if count)


@click.command()
@click.option("--owner", metavar="NAME", help="Only jobs of this owner.")
@click.option("--namespace", metavar="NAME", help="Only jobs in this namespace.")
@click.option("--tag", metavar="TAG", help="Only jobs with this tag.")
@common()
def export(**filters: str | None) -> None:
    """Print all jobs as a jobs.toml.

    If you pass the output to `peercron apply`, nothing changes. -o json prints JSON, which `apply` also accepts.
    """
    options = options_of()
    params = {key: value for key, value in filters.items() if value}
    if options.output in ("table", "wide"):
        answer = options.connection().request("GET", "/v1/export", params=params | {"format": "toml"})
        click.echo(answer.body, nl=False)  # TOML is always UTF-8, whatever the terminal's encoding is
    else:
        print_record(options, options.get("/v1/export", **params), (), name="owner")
