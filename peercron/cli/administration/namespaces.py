"""peercron namespace: say what the jobs of a team may use, and which groups of people belong to it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from peercron.cli.administration.completion import named
from peercron.cli.named_row_commands import table_group
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, print_line, print_message, print_record, printed_rows
from peercron.core.model.tokens import NAMESPACE_SCOPES
from peercron.formats.api import routes
from peercron.formats.api.routes import checked_name

if TYPE_CHECKING:
    from peercron.formats.api.namespaces import NamespaceSettings


def _texts(row: NamespaceSettings) -> dict[str, str]:
    allow = [f"{group}={'+'.join(scopes)}" for group, scopes in row["allow"].items()]
    lists = {"workers": row["workers"], "pools": row["pools"], "channels": row["channels"], "allow": allow}
    return {key: ",".join(entries) or "–" for key, entries in lists.items()}


_COLUMNS: tuple[Column[NamespaceSettings], ...] = (
    Column("WORKERS", lambda row: _texts(row)["workers"]),
    Column("POOLS", lambda row: _texts(row)["pools"], priority=2),
    Column("CHANNELS", lambda row: _texts(row)["channels"], priority=2),
    Column("ALLOW", lambda row: _texts(row)["allow"], priority=1),
)
namespace = table_group(
    "namespace",
    routes.LIST_NAMESPACE_SETTINGS,
    routes.DELETE_NAMESPACE,
    "Manage the namespaces of teams. A caller with a scope like jobs@shop can run jobs only on the workers of that "
    "namespace. Other namespaces need no settings, and are not listed here.",
    _COLUMNS,
)


@namespace.command(
    "set",
    epilog="""\b
Examples:
  peercron namespace set shop --workers shop-web --pool db --channel shop-chat
  peercron namespace set shop --allow shop-devs=jobs+data --allow support=read
  peercron namespace set shop --pool ''""",
)
@named("name")
@click.option("--workers", multiple=True, metavar="GROUP", help="A group of workers on which the team may run jobs.")
@click.option("--pool", multiple=True, metavar="POOL", help="A shared pool that its jobs may use.")
@click.option("--channel", multiple=True, metavar="CHANNEL", help="A channel that its jobs may notify.")
@click.option(
    "--allow",
    multiple=True,
    metavar="GROUP=SCOPES",
    help="The scopes that a group of a sign-in proxy has here, like shop-devs=jobs+data.",
)
@common()
def set_namespace(
    name: str, workers: tuple[str, ...], pool: tuple[str, ...], channel: tuple[str, ...], allow: tuple[str, ...]
) -> None:
    """Create or change the settings of a team's namespace.

    Each option is repeatable, and replaces its whole list; '' empties it. The other lists stay as they are. From now
    on, the token of each run there covers only that run and the data of the namespace.
    """
    from peercron.formats.api import namespaces as api

    options = options_of()
    body = api.NamespaceBody(
        workers=_entries(workers), pools=_entries(pool), channels=_entries(channel), allow=_scopes_by_group(allow)
    )
    row = options.call(api.PUT, body, {"namespace": checked_name("namespace", name)})
    print_record(options, row, [("namespace", name), *_texts(row).items()])
    for note in row.get("notes", ()):
        print_line(f"note: {note}", err=True)


@namespace.command("rm")
@named("names", nargs=-1, required=True, metavar="NAME…")
@click.option(
    "--purge",
    is_flag=True,
    help="Also remove its jobs, tokens, workers, secrets and data, and hide its runs and events from later teams.",
)
@common()
def rm(names: tuple[str, ...], purge: bool) -> None:
    """Delete the settings of namespaces, and list what remains. A namespace with jobs needs --purge.

    Purge a namespace before another team gets its name. That also works after its settings are gone.
    """
    from peercron.formats.api import namespaces as api

    options = options_of()
    with printed_rows(options, name="deleted") as deleted:
        for name in names:
            path = {"namespace": checked_name("namespace", name)}
            deleted.append(row := options.call(api.DELETE, api.DeleteNamespaceQuery(purge), path))
            print_message(options, f'namespace "{name}" {"purged" if purge else "deleted"}')
            for note in row.get("notes", ()):
                print_line(f"note: {note}", err=True)


def _entries(given: tuple[str, ...]) -> list[str] | None:
    return [entry.strip() for text in given for entry in text.split(",") if entry.strip()] if given else None


def _scopes_by_group(given: tuple[str, ...]) -> dict[str, list[str]] | None:
    found: dict[str, list[str]] = {}
    for entry in _entries(given) or ():
        group, _, scopes = entry.rpartition("=")
        if not group or not set(scopes.split("+")) <= set(NAMESPACE_SCOPES):
            form = f"must be like shop-devs=jobs+data, with the scopes {', '.join(NAMESPACE_SCOPES)}"
            raise click.BadParameter(f"{entry!r:.80}: {form}", param_hint="--allow")
        found.setdefault(group, []).extend(scopes.split("+"))
    return found if given else None
