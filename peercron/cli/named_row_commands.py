"""Commands for simple tables of named rows, like calendars and pools: list and rm."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import click

from peercron.cli.administration.completion import named
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, R, print_message, print_rows, printed_rows
from peercron.formats.api.routes import Route


def table_group(
    word: str, listing: Route[Any], deletion: Route[Any], help_text: str, columns: Sequence[Column[R]]
) -> click.Group:
    """Return a command group with `list` and `rm`. The caller adds `set`.

    `word` names the kind of row, like "pool". It is also the name of the group.
    """
    group = click.Group(word, help=help_text)
    name: Column[R] = Column(word.upper(), lambda row: str(row["name"]))

    @group.command("list", help=f"List all {word}s.")
    @common()
    def list_rows() -> None:
        options = options_of()
        print_rows(options, options.get(listing)[f"{word}s"], (name, *columns))

    @group.command("rm", help=f"Delete {word}s. A {word} that is in use cannot be deleted.")
    @named("names", nargs=-1, required=True, metavar="NAME…")
    @common()
    def rm(names: tuple[str, ...]) -> None:
        options = options_of()
        with printed_rows(options, name="deleted") as deleted:
            for each in names:
                deleted.append(options.connection().ask(deletion.of(each)))
                print_message(options, f'{word} "{each}" deleted')

    return group
