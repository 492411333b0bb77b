"""Finds the slips in a call of `peercron exec` that would run its command on other hosts than the user means."""

from __future__ import annotations

from collections.abc import Sequence
from difflib import get_close_matches
from typing import Any, Final

import click

from peercron.cli.options import Options
from peercron.cli.output import print_line
from peercron.cli.pagination import pages
from peercron.errors import Refused
from peercron.formats.api import routes

_OWN_WORDS: Final = f"{__name__}.own_words"


class CommandWithOwnWords(click.Command):
    """Remembers the words before the argument `command`, because click drops the `--`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        words = list(args)
        rest = super().parse_args(ctx, args)
        ctx.meta[_OWN_WORDS] = words[: len(words) - len(ctx.params.get("command") or ())]
        return rest


def check_late_options(options: Options, command: Sequence[str]) -> None:
    """Print a note for each option of `exec` within the command. Raises UsageError if its value names real hosts."""
    ctx = click.get_current_context()
    given = [word.partition("=")[0] for word in ctx.meta[_OWN_WORDS]]
    with_values = [each for each in ctx.command.params if isinstance(each, click.Option) and not each.is_flag]
    own = {flag for each in with_values for flag in each.opts if flag.startswith("--")}
    for word, following in zip(command, [*command[1:], ""], strict=False):
        flag, _, value = word.partition("=")
        slip = f"{flag} stands after the command, so it is an argument of {command[0]}"
        is_meant = flag in given and "--" in given
        if not is_meant and _names_hosts(options, flag, value or following, ctx.params["workers"]):
            cure = "move it before the command, or use --shell to pass it on"
            raise click.UsageError(f"{slip}, but names a group or a host; {cure}")
        if flag in own and flag not in given:
            print_line(f"note: {slip}; options of exec come before the command", err=True)


def report_empty_groups(options: Options, groups: Sequence[str]) -> bool:
    """Print a line for each group without a worker. Returns whether there is one."""
    empty = [group for group in groups if not _has_workers(options, group)]
    for group in empty:
        print_line(f"group {group}: left out: it has no worker; see `peercron worker list`", err=True)
    return bool(empty)


def check_filter(options: Options, where: str) -> None:
    """Print a note for each tag and value that no host has. Raises BadParameter if such a tag should exclude hosts."""
    from peercron.core.expressions.node_filter import comparisons_of

    values = _filter_values(_hosts(options))
    for word, texts, excludes in comparisons_of(where):
        if word in values:
            for text in sorted(texts - values[word] - {""}):
                print_line(f'note: --where: no host has {word} == "{text}"', err=True)
            continue
        slip = f"no host has {word}" + "".join(
            f" (did you mean {each}?)" for each in get_close_matches(word, values, 1, 0.8)
        )
        if excludes and "" not in texts:
            cure = f'correct it, or write {word} == "" for the hosts without this tag'
            raise click.BadParameter(f"{slip}, so it would exclude none; {cure}", param_hint="--where")
        print_line(f"note: --where: {slip}", err=True)


def _names_hosts(options: Options, flag: str, value: str, groups: Sequence[str]) -> bool:
    """Return whether an option would choose hosts of this cluster. `groups` are chosen already."""
    from peercron.core.expressions.node_filter import comparisons_of

    if flag not in ("--workers", "--where"):
        return False
    try:
        hosts = _hosts(options)
    except Refused:
        return False
    if flag == "--workers":
        names = set(value.split(",")) - {"", *",".join(groups).split(",")}
        return any(names & {host["name"], host.get("group")} for host in hosts)
    values = _filter_values(hosts)
    return any((texts - {""}) & values.get(word, set()) for word, texts, _ in comparisons_of(value))


def _hosts(options: Options) -> list[Any]:
    workers = [worker for page in pages(options, routes.LIST_WORKERS, "workers") for worker in page]
    return [*options.get(routes.LIST_MEMBERS)["members"], *workers]


def _filter_values(hosts: Sequence[dict[str, Any]]) -> dict[str, set[str]]:
    """Return the values that the hosts have for each word of a filter."""
    values = {word: {host.get(word, "") for host in hosts} for word in ("name", "dc")}
    for host in hosts:
        for tag, value in host.get("tags", {}).items():
            values.setdefault(f"tag.{tag}", set()).add(value)
    return values


def _has_workers(options: Options, group: str) -> bool:
    return bool(group and options.get(routes.LIST_WORKERS, group=group, limit=1)["workers"])
