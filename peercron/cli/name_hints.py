"""Hints for a name that was not found: the same name in another namespace, or the command that takes such a name.

The names come from the ordinary lists, with the user's own token. So a hint shows nothing that this token cannot read.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import chain, islice
from typing import Any, Final

import click

from peercron.cli.lazy_commands import HELP_FLAGS
from peercron.cli.options import Options, options_of
from peercron.cli.output import print_line
from peercron.cli.pagination import pages
from peercron.clock import SystemClock
from peercron.errors import PeercronError
from peercron.formats.api import routes
from peercron.system.text.control_characters import printable

#: The id of a run or a flow looks like 1f/1766019600000, or 1f/m512 if no slot started the run.
RUN_ID: Final = re.compile(r"[0-9a-f]{1,16}(-[0-9]{1,6})?/([me][0-9]+|[0-9]{9,})(-[0-9]+)?")
#: A hint names at most this many alternatives, for at most this many names.
NAMES_MAX: Final = 5
#: The search reads at most this many queues or locks, and looks for a key in at most this many namespaces.
ROWS_MAX: Final = 5_000
NAMESPACES_MAX: Final = 50
#: Time limit of each request. After this time, the search starts no more requests for keys.
SEARCH_S: Final = 2.0


def name_of(kind: str) -> Callable[[click.Context, click.Parameter, Any], Any]:
    """Return the callback of a parameter that names a job, flow, run, queue, lock or key. It notes the names."""

    def note(ctx: click.Context, param: click.Parameter, value: Any) -> Any:
        names = value if isinstance(value, tuple) else (value,)
        options_of(ctx).names += [(kind, name) for name in names if name]
        return value

    return note


def print_hints(options: Options) -> None:
    """Say on stderr what the user may have meant by each name that does not exist. A failed search prints nothing."""
    if not options.for_people:
        return
    quick = replace(options, timeout_s=min(options.timeout_s, SEARCH_S))
    with suppress(PeercronError):
        for kind, name in islice(dict.fromkeys(options.names), NAMES_MAX):
            if hint := _hint(quick, kind, name):
                print_line(f"  {hint}", err=True)


def _hint(options: Options, kind: str, name: str) -> str:
    if kind == "run":
        jobs = [] if RUN_ID.match(name) else _jobs(options, name.rpartition("/")[2])
        job = next(
            (each for each in (name, f"{options.own_namespace}/{name}", *jobs) if each in jobs), ""
        ).removeprefix("default/")
        return job and f"{job} is a job; to find the ids of its runs: peercron job runs {job}"
    if kind in ("job", "flow") and RUN_ID.fullmatch(name):
        return f"{name} looks like the id of a run: peercron run show {name}" if kind == "job" else ""
    kind = "job" if kind == "flow" else kind  # a flow is named by its id, or by one of its jobs
    separator = ":" if kind == "key" else "/"
    namespace, bare = name.split(separator, 1) if separator in name else (options.own_namespace, name)
    match kind:
        case "job":
            found = _jobs(options, bare)
        case "key":
            found = list(_keys(options, bare))
        case _:
            route = routes.LIST_QUEUES if kind == "queue" else routes.LIST_LOCKS
            rows = chain.from_iterable(pages(options, route, f"{kind}s", most=ROWS_MAX))
            found = [f"{row['namespace']}/{bare}" for row in rows if row["name"] == bare]
    if not found or f"{namespace}{separator}{bare}" in found:
        return ""
    names = [each.removeprefix(f"default{separator}") for each in sorted(found)]
    more = f", or one of {len(names) - NAMES_MAX} more" * (len(names) > NAMES_MAX)
    return f"did you mean the {kind} {' or '.join(names[:NAMES_MAX])}{more}?"


def _jobs(options: Options, name: str) -> list[str]:
    rows = options.get(routes.LIST_JOB_SUMMARIES, q=name, order="match")["jobs"] if name else []
    return [row["key"] for row in rows if row["key"].partition("/")[2] == name]


def _keys(options: Options, key: str) -> Iterator[str]:
    """Yield this key in all namespaces. For `crm/mail` also yield `crm:mail`, because other names have a slash."""
    clock = SystemClock()
    end_s = clock.monotonic() + SEARCH_S
    namespaces = [row["namespace"] for row in options.get(routes.LIST_NAMESPACES)["namespaces"]]
    first, _, rest = key.partition("/")
    places = [(first, rest)] if rest and first in namespaces else []
    places += [(namespace, key) for namespace in namespaces[:NAMESPACES_MAX]]
    for namespace, name in places:
        if clock.monotonic() > end_s:
            return
        rows = options.get(routes.LIST_KEYS.at({"namespace": namespace}), prefix=name, limit=1)["keys"]
        if rows and rows[0]["key"] == name:
            yield f"{namespace}:{name}"


class GroupMistakenForCommand(click.Group):
    """A group that people call with a name, as in `peercron run JOB`. Its error names the command that they meant."""

    def __init__(self, *args: Any, for_job: str, for_run: str, **more: Any) -> None:
        super().__init__(*args, **more)
        self.for_job, self.for_run = for_job, for_run

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        words = [each for each in args if not each.startswith("-")]
        is_usual = not words or args[0] in (*self.commands, *HELP_FLAGS)
        if ctx.resilient_parsing or is_usual or (args[0] != words[0] and self.commands.keys() & set(words)):
            return super().parse_args(ctx, args)
        from difflib import get_close_matches

        command = self.for_run if any(map(RUN_ID.match, words)) else self.for_job
        meant = [f"peercron {command} {shlex.join(args)}"]
        if args[0] == words[0]:
            similar = get_close_matches(args[0], self.commands, 1)
            meant += [f"peercron {self.name} {shlex.join([each, *args[1:]])}" for each in similar]
        what = f"No such command {args[0]!r}." if args[0] == words[0] else "Missing command."
        raise click.UsageError(f"{what} Did you mean:" + "".join(f"\n  {printable(each)}" for each in meant), ctx)
