"""peercron job edit: changes a job in the user's editor."""

from __future__ import annotations

from contextlib import nullcontext
from tempfile import NamedTemporaryFile
from typing import TYPE_CHECKING, Any, cast

import click

from peercron.cli.administration.completion import named
from peercron.cli.errors import conflict_advice
from peercron.cli.jobs.jobs_toml import apply_changes, plan_changes, print_changes
from peercron.cli.options import Options, common, options_of
from peercron.cli.output import print_line, print_message, short_name
from peercron.errors import ConfigError, PeercronError, Problem, Refused
from peercron.formats.api import routes
from peercron.formats.jobspec.jobs_toml import parse_jobs

if TYPE_CHECKING:
    from peercron.formats.api.jobs import JobView
    from peercron.formats.api.jobs_toml import Change

_EDIT_AGAIN = "`peercron job revisions` shows the other change; edit the job again"
#: The fields that the plan of a draft shares with that of a file.
_SHOWN = ("job", "action", "fields", "in_words", "next", "next_timezone", "notes", "waiting_runs")


@click.command()
@named("name")
@click.option("-y", "--yes", is_flag=True, help="Apply the change without asking for confirmation.")
@common()
def edit(name: str, yes: bool) -> None:
    """Change a job in your editor ($EDITOR).

    The cluster checks the text before it changes anything. If the text has an error, you can open it in the editor
    again. If somebody else changes the job meanwhile, your text is not applied.
    """
    options = options_of()
    seen = options.get(routes.GET_JOB.of(name))
    exported = options.connection().request(*routes.EXPORT_JOBS, params={"format": "toml", "name": name})
    texts = [exported.body.decode()]
    try:
        document, changes = _edited(options, seen["key"], texts)
        print_changes(options, changes)
        if not any(change["action"] in ("create", "update") for change in changes):
            print_message(options, "no change")
            return
        if yes or _confirm(options, "Apply this?"):
            _save(options, seen, texts[-1], document, changes, yes=yes)
            print_message(options, "applied")
    except (PeercronError, click.Abort):
        if len(texts) > 1:
            print_line(f"your text is kept; to apply it later: peercron apply -f {_keep(texts[-1])}", err=True)
        raise


def _confirm(options: Options, question: str) -> bool:
    return click.confirm(question, default=True, err=options.output not in ("table", "wide"))


def _save(
    options: Options, seen: JobView, text: str, document: dict[str, Any], changes: list[Change], *, yes: bool
) -> None:
    """Save the edited text, unless that would overwrite a definition which the user has not seen."""
    from peercron.client.request_encoding import revision_header

    key, headers = seen["key"], revision_header(seen["revision"])
    if len(changes) > 1:  # the user has added jobs
        if options.get(routes.GET_JOB.of(key))["revision"] != seen["revision"]:
            raise Refused("conflict", f"job {key} has changed meanwhile; {_EDIT_AGAIN}")
        apply_changes(options, document, prune=False)
        return
    if changes[0]["job"] == key:
        route = routes.PUT_JOB.of(key)
    elif yes or _confirm(options, f"Move {short_name(key)} to the new name? Otherwise both jobs run."):
        route = routes.MOVE_JOB.of(key)
        print_message(options, f"{short_name(key)} moves to the new name, with its history")
    else:
        route, headers = routes.CREATE_JOB, {}
    is_name_taken = changes[0]["job"] != key and changes[0]["action"] != "create"
    with nullcontext() if is_name_taken else conflict_advice(_EDIT_AGAIN):
        options.connection().ask(route, text.encode(), headers=headers | {"Content-Type": "application/toml"})


def _keep(text: str) -> str:
    """Write the text to a new file that only the user can read, and return its path."""
    with NamedTemporaryFile("w", encoding="utf-8", prefix="peercron-edit-", suffix=".toml", delete=False) as file:
        file.write(text)
    return file.name


def _plan(options: Options, key: str, document: dict[str, Any]) -> list[Change]:
    """Return the changes of an edit. That of a single job is one by hand, which may end any pause."""
    changes = plan_changes(options, document, prune=False, take_over=True)["changes"]
    if len(changes) > 1:  # a text that has lost the edited job may have renamed it
        return plan_changes(options, document, prune=False, keep=any(each["job"] == key for each in changes))["changes"]
    if not changes or changes[0]["job"] != key:
        return changes
    params = {"draft": 1, "replaces": key}
    (draft,) = options.connection().ask(routes.PLAN_JOBS, document, params=params, again=True)["changes"]
    shown = _SHOWN if draft["action"] != "unchanged" else ("job", "action", "notes")
    return [cast("Change", {name: value for name, value in draft.items() if name in shown})]


def _edited(options: Options, key: str, texts: list[str]) -> tuple[dict[str, Any], list[Change]]:
    """Let the user edit the last text in `texts` until it is valid. Each saved text is appended to `texts`.

    Returns the document and its planned changes. Both are empty if the user closes the editor without saving.
    """
    while True:
        text = click.edit(texts[-1], extension=".toml")
        if text is None:  # the user has closed the editor without saving
            return {}, []
        texts.append(text)
        try:
            document = _parsed(text)
            return document, _plan(options, key, document)
        except ConfigError as error:
            print_line(f"not valid: {error}", err=True)
            if not _confirm(options, "Edit again?"):
                raise click.Abort from None


def _parsed(text: str) -> dict[str, Any]:
    try:
        return parse_jobs(text)
    except ValueError as error:
        raise ConfigError([Problem("", str(error))]) from None
