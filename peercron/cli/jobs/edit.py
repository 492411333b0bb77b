"""peercron job edit: changes a job in the user's editor."""

from __future__ import annotations

import tomllib
from tempfile import NamedTemporaryFile
from typing import TYPE_CHECKING, Any

import click

from peercron.cli.completion import named
from peercron.cli.jobs.jobs_toml import apply_changes, plan_changes, print_changes
from peercron.cli.options import Options, common, options_of
from peercron.cli.output import print_line, print_message
from peercron.errors import ConfigError, PeercronError

if TYPE_CHECKING:
    from peercron.api.jobs_toml import Change


@click.command()
@named("name")
@click.option("-y", "--yes", is_flag=True, help="Apply the change without asking for confirmation.")
@common()
def edit(name: str, yes: bool) -> None:
    """Change a job in your editor ($EDITOR).

    The cluster checks the text before it changes anything. If the text has an error, you can open it in the editor
    again.
    """
    options = options_of()
    exported = options.connection().request("GET", "/v1/export", params={"format": "toml", "name": name})
    texts = [exported.body.decode()]
    try:
        document, changes = _edited(options, texts)
        print_changes(options, changes)
        if not any(change["action"] in ("create", "update") for change in changes):
            print_message(options, "no change")
            return
        if yes or click.confirm("Apply this?", default=True, err=options.output not in ("table", "wide")):
            apply_changes(options, document, prune=False)
            print_message(options, "applied")
    except (PeercronError, click.Abort):
        if len(texts) > 1:
            print_line(f"your text is kept; to apply it later: peercron apply -f {_keep(texts[-1])}", err=True)
        raise


def _keep(text: str) -> str:
    """Write the text to a new file that only the user can read, and return its path."""
    with NamedTemporaryFile("w", encoding="utf-8", prefix="peercron-edit-", suffix=".toml", delete=False) as file:
        file.write(text)
    return file.name


def _edited(options: Options, texts: list[str]) -> tuple[dict[str, Any], list[Change]]:
    """Let the user edit the last text in `texts` until it is valid. Each saved text is appended to `texts`.

    Returns the document and its planned changes. Both are empty if the user closes the editor without saving.
    """
    while True:
        text = click.edit(texts[-1], extension=".toml")
        if text is None:  # the user has closed the editor without saving
            return {}, []
        texts.append(text)
        try:
            document = tomllib.loads(text)
            return document, plan_changes(options, document, prune=False)
        except (tomllib.TOMLDecodeError, ConfigError) as error:
            print_line(f"not valid: {error}", err=True)
            if not click.confirm("Edit again?", default=True, err=options.output not in ("table", "wide")):
                raise click.Abort from None
