"""peercron completion: the completion scripts for shells, and the names that they offer."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final, TypeVar

import click

from peercron.cli.name_hints import name_of
from peercron.cli.options import options_of
from peercron.formats.api import routes
from peercron.formats.api.routes import Route

Command = TypeVar("Command", bound=Callable[..., Any])

#: Says for each command group how to fetch the names for shell completion. Each value has the route,
#: the key of the list in the response, and the field that holds the name.
LISTS: Final[Mapping[str, tuple[Route[Any], str, str]]] = MappingProxyType(
    {
        "job": (routes.LIST_JOB_SUMMARIES, "jobs", "key"),
        "run": (routes.LIST_RUNS, "runs", "id"),
        "flow": (routes.LIST_FLOWS, "flows", "id"),
        "queue": (routes.LIST_QUEUES, "queues", "name"),
        "lock": (routes.LIST_LOCKS, "locks", "name"),
        "member": (routes.LIST_MEMBERS, "members", "name"),
        "worker": (routes.LIST_WORKERS, "workers", "name"),
        "calendar": (routes.LIST_CALENDARS, "calendars", "name"),
        "pool": (routes.LIST_POOLS, "pools", "name"),
        "secret": (routes.LIST_SECRETS, "secrets", "name"),
        "namespace": (routes.LIST_NAMESPACE_SETTINGS, "namespaces", "name"),
        "token": (routes.LIST_TOKENS, "tokens", "name"),
        "channel": (routes.LIST_CHANNELS, "channels", "name"),
    }
)
#: Command group -> what its arguments name.
KINDS: Final = MappingProxyType({"job": "job", "flow": "flow", "run": "run", "queue": "queue", "lock": "lock"})
#: Timeout for the request that gets the names. It is short, because the user waits at the prompt.
TIMEOUT_S: Final = 1.0
#: The shell gets at most this many names.
NAMES_MAX: Final = 500


def named(*names: str, **more: Any) -> Callable[[Command], Command]:
    """Declare an argument that names a job, a queue etc. The shell completes it if its command group is in LISTS.

    If its group is in KINDS, a name that is not found gets a hint. `callback=None` is for the name of something new.
    """
    return click.argument(*names, shell_complete=complete_name, **{"callback": _note_name, **more})


def _note_name(ctx: click.Context, param: click.Parameter, value: Any) -> Any:
    kind = KINDS.get(ctx.parent.info_name or "") if ctx.parent is not None else None
    return value if kind is None else name_of(kind)(ctx, param, value)


def complete_name(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Return the completions that the shell offers: the names of jobs, queues etc. that begin with `incomplete`.

    The list is empty if no node answers, or if the group of the command is not in LISTS.
    """
    words = ctx.command_path.split()[1:]
    if not param.name or not words or words[0] not in LISTS:
        return []
    return _names(ctx, incomplete, *LISTS[words[0]])


def complete_channel(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Return the channels that begin with `incomplete`."""
    return _names(ctx, incomplete, *LISTS["channel"])


def complete_group(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Return the groups of workers that begin with `incomplete`."""
    return _names(ctx, incomplete, routes.LIST_WORKERS, "groups", "name")


def _names(ctx: click.Context, incomplete: str, route: Route[Any], key: str, field: str) -> list[str]:
    options = options_of(ctx)
    options.timeout_s, options.stale = TIMEOUT_S, True
    try:
        rows = options.get(route, **({"name": f"{incomplete}*", "limit": NAMES_MAX} if key == "workers" else {}))[key]
    except Exception:  # noqa: BLE001 an error message would garble the line that the user is typing
        return []
    found = {_short_name(row, field) for row in rows}
    return sorted(name for name in found if name.startswith(incomplete))[:NAMES_MAX]


def _short_name(row: dict[str, Any], field: str) -> str:
    """Return a name as people write it, without the namespace "default"."""
    name = row[field] if field != "name" or "namespace" not in row else f"{row['namespace']}/{row['name']}"
    return str(name).removeprefix("default/")


@click.command(
    epilog="""\b
Examples:
  bash:  eval "$(peercron completion bash)"     in ~/.bashrc
  zsh:   eval "$(peercron completion zsh)"      in ~/.zshrc
  fish:  peercron completion fish > ~/.config/fish/completions/peercron.fish""",
)
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def completion(shell: str) -> None:
    """Print the completion script for a shell."""
    from click.shell_completion import get_completion_class

    from peercron.cli.root import PROGRAM, cli

    complete = get_completion_class(shell)
    assert complete is not None, "click must support all shells of the argument SHELL"
    source = complete(cli, {}, PROGRAM, f"_{PROGRAM.upper()}_COMPLETE").source()
    # The value of `--param day=` follows without a space.
    click.echo(source.replace("COMPREPLY+=($value)", "COMPREPLY+=($value); [[ $value != *= ]] || compopt -o nospace"))
