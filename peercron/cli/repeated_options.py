"""Refuses several values for an option that takes one. Click alone takes the last, in silence."""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy
from typing import Final

import click

#: The flags of these commands are settings, where a later source overrides an earlier one, as in a unit's drop-in.
_OVERRIDING: Final = (["node"], ["worker"], ["config", "show"])


def check_repeated_options(root: click.Context, command: click.Command, words: Sequence[str]) -> None:
    """Raise UsageError if an option has different values. `words` begin with the command's name.

    The global options, such as --output, are not checked: the last value overrides that of an alias.
    """
    ctx, names, args = _context(root, command, words[0]), [words[0]], list(words[1:])
    while isinstance(command, click.Group) and args and args[0] in command.commands:
        names.append(args.pop(0))
        command = command.commands[names[-1]]
        ctx = _context(ctx, command, names[-1])
    if (default := getattr(command, "default_command", None)) is not None:
        ctx = _context(root, default, words[0])
    if names not in _OVERRIDING and (repeated := _repeated(ctx, args)):
        flag, count = repeated[0]  # the values may be secret
        raise click.UsageError(f"{flag} takes one value, but got {count}; give it once", ctx)


def _context(parent: click.Context, command: click.Command, name: str) -> click.Context:
    """Return a context whose parser raises nothing. The real parser reports all other mistakes later."""
    return click.Context(command, parent, name, resilient_parsing=True, **command.context_settings)


def _repeated(ctx: click.Context, args: list[str]) -> list[tuple[str, int]]:
    """Return each option that has different values, with their number. Parses `args` as if all took several."""
    params, checked = [copy(param) for param in ctx.command.params], list[click.Option]()
    for param in params:
        if isinstance(param, click.Option) and not (param.is_flag or param.count or param.multiple):
            param.multiple, param.name = True, param.opts[-1]  # options may share a name
            is_global = param.hidden and not param.expose_value
            checked += [] if is_global else [param]
    values, _, _ = click.Command(None, params=params).make_parser(ctx).parse_args(args)
    counts = [(param.opts[-1], len(set(values.get(param.opts[-1], ())))) for param in checked]
    return [(flag, count) for flag, count in counts if count > 1]
