"""peercron job apply, plan and export: manage jobs with files (jobs.toml)."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from peercron.cli.errors import CHANGES, OK
from peercron.cli.jobs.older_nodes import upgrade_advice
from peercron.cli.jobs.scripts import print_script_diff
from peercron.cli.options import PATH, Options, common, options_of
from peercron.cli.output import print_line, print_message, print_record, print_rows, short_name
from peercron.cli.progress import progress_line
from peercron.errors import ConfigError, OutcomeUnknown, PeercronError, Refused, Unreachable
from peercron.formats.api import routes
from peercron.formats.api.routes import Route
from peercron.system.redaction.credentials import without_passwords
from peercron.system.text.time_zones import Zone, named_zone
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.jobs_toml import Applied, Change, Plan
    from peercron.formats.jobspec.file_sets import FileSet

#: Even a busy node checks and applies jobs at this rate. A request's timeout grows by 1/JOBS_PER_SECOND s for each job.
JOBS_PER_SECOND = 200
#: The same for the scripts of these jobs, which a node checks.
SCRIPT_BYTES_PER_SECOND = 256 * 1024
#: Actions that change something, and their signs in the output.
_SIGNS = {"create": "+", "update": "~", "delete": "-"}
#: After a change of one of these keys, the schedule is printed in words.
_SCHEDULE_KEYS = {"schedule", "every", "at", "anchor", "timezone", "dst", "calendar"}
_files = click.option(
    "-f",
    "--file",
    "paths",
    required=True,
    multiple=True,
    type=PATH,
    metavar="PATH",
    help="A jobs.toml or JSON file, a directory of *.toml files, or - for standard input. May be repeated.",
)
_prune = click.option(
    "--prune", is_flag=True, help="Also delete jobs that are in no file but have the `owner` of one of the files."
)
_keep = click.option(
    "--keep", is_flag=True, help="Let the jobs that are in no file go on running, instead of refusing the files."
)
_take_over = click.option(
    "--take-over",
    is_flag=True,
    help="Also replace what has another `owner`, and prune teams of which the files have no job.",
)


def open_files(paths: Sequence[str], options: Options) -> FileSet:
    """Read job files and directories, and tell people what was skipped in these."""
    from peercron.formats.jobspec.file_sets import open_file_set

    files = open_file_set(paths)
    for message in files.skipped if options.for_people else ():
        print_line(f"skipped {message}", err=True)
    return files


@contextmanager
def located_problems(files: FileSet, options: Options) -> Iterator[None]:
    """Add files, lines and job names to a ConfigError or a refusal. JSON output keeps the key paths, for programs."""
    try:
        with upgrade_advice(files.document):
            yield
    except ConfigError as error:
        raise (files.with_file_names if options.output in ("json", "jsonl") else files.located)(error) from None
    except Refused as error:
        if error.code != "invalid" or options.output in ("json", "jsonl"):
            raise
        from peercron.formats.jobspec.refusals import problem_of_refusal

        if (problem := problem_of_refusal(files.document, error.reason)) is None:
            raise
        raise files.located(ConfigError([problem])) from None


def plan_changes(
    options: Options, document: dict[str, Any], *, prune: bool, take_over: bool = False, keep: bool | None = None
) -> Plan:
    """Return what applying a document would change. Its `changes` also has the calendars, pools and channels."""
    try:
        answer: Plan = _send(options, routes.PLAN_JOBS, document, prune=prune, take_over=take_over, keep=keep)
    except OutcomeUnknown as error:
        raise Unreachable(f"{error.message.partition(';')[0]}; a plan changes nothing") from None
    return answer


def apply_changes(
    options: Options, document: dict[str, Any], *, prune: bool, take_over: bool = False, keep: bool | None = None
) -> Applied:
    """Apply a document, and return the response. Its `changes` lists the changes; `changed` counts changed jobs."""
    answer: Applied = _send(options, routes.APPLY_JOBS, document, prune=prune, take_over=take_over, keep=keep)
    return answer


def _send(
    options: Options, route: Route[Any], document: dict[str, Any], *, prune: bool, take_over: bool, keep: bool | None
) -> Any:
    """Send the file without importing the API, which would load the schema of jobs and slow every deployment.

    `keep` is None for a document that is no job file, such as an edited job. It keeps what it does not prune.
    """
    from peercron.formats.jobspec.scripts import scripts_bytes

    jobs = document.get("jobs")
    count = len(jobs) if isinstance(jobs, list | dict) else 0
    params = ({"prune": 1} if prune else {}) | ({"take_over": 1} if take_over else {})
    is_plan = route is routes.PLAN_JOBS  # a plan changes nothing, so it may be sent to the next node
    with progress_line(f"{'planning' if is_plan else 'applying'} {counted(count, 'job')}"):
        connection, answer_s = options.connection(), count / JOBS_PER_SECOND
        answer_s += scripts_bytes(document) / SCRIPT_BYTES_PER_SECOND
        ask = partial(connection.ask, route, document, answer_s=answer_s, again=is_plan)
        try:
            answer = ask(params=params | ({"keep": 1} if keep or (keep is None and not prune) else {}))
        except ConfigError as error:
            if [each.path for each in error.problems] != ["query.keep"]:
                raise
            answer = ask(params=params)  # a node of 0.7.0 lacks the parameter, and always keeps
    others = [{"job": ""} | each for each in answer.get("resource_changes", ())]  # programs expect the key `job`
    return answer | {"changes": [*others, *answer["changes"]]}


@click.command()
@_files
@_prune
@_keep
@_take_over
@click.option("--dry-run", is_flag=True, help="Only show what would change.")
@common()
def apply(paths: tuple[str, ...], prune: bool, keep: bool, take_over: bool, dry_run: bool) -> None:
    """Create or update all jobs of some files, as one change. If one of them is invalid, nothing changes."""
    options = options_of()
    files = open_files(paths, options)
    document = files.document_to_send(prune=prune)
    with located_problems(files, options):
        if dry_run:
            planned = plan_changes(options, document, prune=prune, take_over=take_over, keep=keep)
            answer: Applied = {"changed": 0, "changes": planned["changes"], "notes": planned.get("notes", [])}
        else:
            answer = apply_changes(options, document, prune=prune, take_over=take_over, keep=keep)
    print_changes(options, answer["changes"], answer.get("notes", ()))
    changed = _counts(answer["changes"], "to {}" if dry_run else "{}d")
    if answer.get("repeated"):
        changed = f"{counted(answer['changed'], 'job')} (the first answer was lost)"
    print_message(options, f"{'would change' if dry_run else 'applied'}: {changed or 'nothing to do'}")


@click.command()
@_files
@_prune
@_keep
@_take_over
@click.option("--detailed-exitcode", is_flag=True, help="Exit with 10 if `apply` would change something.")
@common()
def plan(paths: tuple[str, ...], prune: bool, keep: bool, take_over: bool, detailed_exitcode: bool) -> int:
    """Show what `apply` would change. Changes nothing."""
    options = options_of()
    files = open_files(paths, options)
    document = files.document_to_send(prune=prune)
    with located_problems(files, options):
        answer = plan_changes(options, document, prune=prune, take_over=take_over, keep=keep)
    print_changes(options, answer["changes"], answer.get("notes", ()))
    counts = _counts(answer["changes"], "to {}")
    command = "peercron apply" + "".join(f" -f {shlex.quote(path)}" for path in paths) + " --prune" * prune
    command += " --keep" * keep + " --take-over" * take_over
    print_message(options, f"plan: {counts}.   Apply with: {command}" if counts else "no change")
    return CHANGES if counts and detailed_exitcode else OK


def print_changes(options: Options, changes: Sequence[Change], notes: Sequence[str] = ()) -> None:
    """Print the planned or applied changes with their notes, and then the `notes` on the whole file.

    Unchanged jobs appear only in formats for programs, or for their notes. A note that fits no row goes to stderr.
    So do the `notes` if nothing changes.
    """
    if options.for_people:
        for change in changes:
            _print_change(options, change)
    else:
        print_rows(options, [each for each in changes if _is_row(options, each)], (), name="job")
        for change in changes:
            if not rows_have_notes(options) or not _is_row(options, change):
                print_notes(options, f"note: {_name_of(change)}: ", change.get("notes", ()))
    has_changes = any(change["action"] in _SIGNS for change in changes)  # scripts compare the output with "no change"
    for note in notes:
        print_line(f"note: {options.zone.sentences(note)}", err=not (options.for_people and has_changes))


def rows_have_notes(options: Options) -> bool:
    """Return whether the output format prints whole rows."""
    return options.output not in ("table", "wide", "name")


def _is_row(options: Options, change: Change) -> bool:
    """Return whether programs get a row. They expect only jobs in -o name, and in the plan of an unchanged export."""
    return bool(change["job"]) or (options.output != "name" and change["action"] != "unchanged")


def _name_of(change: Change) -> str:
    return short_name(change["job"]) if change["job"] else "{kind} {name}".format_map(change)


def print_notes(options: Options, start: str, notes: Iterable[str], zone: Zone | None = None) -> None:
    """Print each note after `start`. Unless the output is for people, they go to stderr."""
    for note in notes:
        print_line(start + (zone or options.zone).sentences(note), err=not options.for_people)


def _print_change(options: Options, change: Change) -> None:
    if change["action"] not in _SIGNS:
        print_notes(options, f"note: {_name_of(change)}: ", change.get("notes", ()))
        return
    fields = change.get("fields", {}).items()
    remark = "" if fields else f"  {change['action']}"
    if "moved_from" in change:
        remark = f"  moved from {short_name(change['moved_from'])}"
    print_line(f"{_SIGNS[change['action']]} {_name_of(change)}{remark}")
    for key, (before, after) in fields:
        if key == "script":
            print_script_diff(before or "", after or "")
        elif key == "days":
            print_line(f"    days: {_days_text(before, after)}")
        else:
            for line in _changed_values(key, before, after):
                print_line(without_passwords(f"    {line}"))
    zone = named_zone(change["next_timezone"]) if "next_timezone" in change else options.zone
    if not fields or _SCHEDULE_KEYS & change["fields"].keys():
        _print_schedule(zone, change)
    print_notes(options, "    note: ", change.get("notes", ()), zone)


def _changed_values(path: str, before: object, after: object, *, is_nested: bool = False) -> Iterator[str]:
    """Yield a line for a changed value. A changed table gets one for each key that differs, such as `env.PATH`."""
    from peercron.formats.jobspec.jobs_toml import key_to_toml, value_to_toml

    if isinstance(before, dict) and isinstance(after, dict) and before != after:
        for key in before | after:
            if before.get(key) != after.get(key):
                yield from _changed_values(
                    f"{path}.{key_to_toml(key)}", before.get(key), after.get(key), is_nested=True
                )
    else:
        texts = [
            value_to_toml(each) if is_nested and each is not None else _value_text(each) for each in (before, after)
        ]
        yield f"{path}: {' → '.join(texts)}"


def _days_text(before: Sequence[str], after: Sequence[str]) -> str:
    """Name the days that a calendar loses and gains. It may have a thousand others."""
    lost, gained = [day for day in before if day not in after], [day for day in after if day not in before]
    parts = [f"{verb} {', '.join(days)}" for verb, days in (("adds", gained), ("removes", lost)) if days]
    return "; ".join(parts) or "the same days, listed differently"


def _print_schedule(zone: Zone, change: Change) -> None:
    if "in_words" not in change:
        return
    runs = [zone.local(run) for run in change.get("next", ())]
    form = "%Y-%m-%d %H:%M:%S" if any(run.second for run in runs) else "%Y-%m-%d %H:%M"
    following = f"; next: {', '.join(run.strftime(form) for run in runs)} {zone.name}" if runs else ""
    print_line(f"    runs {zone.sentences(change['in_words'])}{following}")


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
    """Print all jobs and what they can use as a jobs.toml.

    With a filter, it has only the calendars, pools and channels that the chosen jobs use. `apply` creates those that
    are missing, and replaces only those that belong to the --owner. That option alone adds the owner's unused ones.

    If you pass the output to `peercron apply`, nothing changes. -o json prints JSON, which `apply` also accepts.

    Without the scope jobs, the file has <hidden> for values that may be secret, and the command then exits with 1.
    """
    import tomllib

    from peercron.formats.jobspec.hidden_values import HIDDEN, keys_with_placeholders

    options = options_of()
    params = {key: value for key, value in filters.items() if value}
    if options.output in ("table", "wide"):
        answer = options.connection().request(*routes.EXPORT_JOBS, params=params | {"format": "toml"})
        click.echo(answer.body, nl=False)  # TOML is always UTF-8, whatever the terminal's encoding is
        document = tomllib.loads(answer.body.decode()) if HIDDEN.encode() in answer.body else {}
    else:
        document = options.get(routes.EXPORT_JOBS, **params)
        print_record(options, document, (), name="owner")
    if count := len(list(keys_with_placeholders(document))):  # a backup must not lack them unnoticed
        raise PeercronError(
            f"the export is incomplete: it has {HIDDEN} for {counted(count, 'value')}, so `apply` refuses it; "
            "use a token with scope jobs"
        )
