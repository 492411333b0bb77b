"""A command group that imports only the command that is called. So the command line starts fast."""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import Any, NamedTuple

import click

HELP_FLAGS = ["-h", "--help"]
GLOBAL_OPTIONS = "More options: --addr, --output, --stale and others; see `peercron --help`."


class LazyCommand(NamedTuple):
    """Where a command is defined ("module:attribute"), and its description in the list of commands."""

    where: str
    help: str


#: Heading in the help -> name -> command.
Sections = Mapping[str, Mapping[str, LazyCommand]]


def commands_of(sections: Sections) -> dict[str, LazyCommand]:
    """Return the commands of all sections by name, in the order of the help."""
    return {name: command for section in sections.values() for name, command in section.items()}


class LazyGroup(click.Group):
    """A command group whose help lists the commands by section, without importing them."""

    def __init__(self, *args: Any, sections: Sections, **more: Any) -> None:
        super().__init__(*args, **more)
        self.sections, self.lazy = sections, commands_of(sections)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(self.lazy)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in self.lazy:
            return None
        module, _, attribute = self.lazy[cmd_name].where.partition(":")
        command = getattr(import_module(module), attribute)
        assert isinstance(command, click.Command)
        for each in (command, *(command.commands.values() if isinstance(command, click.Group) else ())):
            # A command normally inherits -h from its parent context, but a test may parse it without a parent. Click
            # would then build the help option without -h, and cache it. So set the help flags on each command.
            each.context_settings.setdefault("help_option_names", HELP_FLAGS)
            if any(getattr(param, "hidden", False) for param in each.params):
                each.epilog = _with_paragraph(each.epilog, GLOBAL_OPTIONS)
        return command

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except click.UsageError as error:
            from peercron.cli.command_hints import with_suggestion  # imported here, so that --help starts fast

            raise with_suggestion(error) from None

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the commands, then the options. Click has them the other way round."""
        self.format_commands(ctx, formatter)
        click.Command.format_options(self, ctx, formatter)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, self.lazy))  # the descriptions of all sections begin in the same column
        for heading, commands in self.sections.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), command.help) for name, command in commands.items()])


def _with_paragraph(text: str | None, paragraph: str) -> str:
    if not text:
        return paragraph
    return text if text.endswith(paragraph) else f"{text}\n\n{paragraph}"
