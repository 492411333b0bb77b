"""Suggests a command for one that does not exist."""

from __future__ import annotations

import re
from difflib import get_close_matches

import click

#: Words that other programs use for the same action.
_SYNONYMS = ({"rm", "remove", "delete", "del", "revoke"}, {"list", "ls"}, {"add", "create", "new", "set"})
#: The groups whose commands people type without the group's name, as in `peercron list`.
_USUAL_GROUPS = ("job", "crontab")


def with_suggestion(error: click.UsageError) -> click.UsageError:
    """Return the error with the commands that the user may mean. Click suggests no lazy ones, and before 8.4 none."""
    unknown, ctx = re.fullmatch(r"No such command '(.*)'\.", error.message), error.ctx
    if unknown is None or ctx is None or not isinstance(ctx.command, click.Group):
        return error
    names = ctx.command.list_commands(ctx)
    meant = ["--help"] if unknown[1] == "help" else _same_action(unknown[1], names)
    for usual in _USUAL_GROUPS if ctx.parent is None else ():
        if isinstance(group := ctx.command.get_command(ctx, usual), click.Group):
            meant += [f"{usual} {name}" for name in _same_action(unknown[1], group.list_commands(ctx))]
    similar = sorted(map(repr, meant or get_close_matches(unknown[1], names)))
    if len(similar) > 1:
        return click.UsageError(f"{error.message} (Did you mean one of: {', '.join(similar)}?)", ctx)
    return click.UsageError(f"{error.message} Did you mean {similar[0]}?", ctx) if similar else error


def _same_action(word: str, names: list[str]) -> list[str]:
    words = next((each for each in _SYNONYMS if word in each), {word})
    return [name for name in names if name in words]
