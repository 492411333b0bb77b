"""peercron lock: show and release locks, and run a command while a lock is held."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from peercron.cli.administration.completion import named
from peercron.cli.options import common, duration, options_of
from peercron.cli.output import (
    Column,
    format_instant,
    instant_in_words,
    print_pages,
    print_record,
    print_result,
    short_name,
    with_full_names,
)
from peercron.cli.pagination import pages
from peercron.client.request_encoding import name_parameters
from peercron.formats.api import routes
from peercron.system.host.systems import require_linux

if TYPE_CHECKING:
    from collections.abc import Iterator

    from peercron.formats.api.locks import ClaimView, Granted, Holder, LockView, Waiter

KINDS = ("mutex", "semaphore", "rw")


@click.group()
def lock() -> None:
    """Run a command under a lock; show and release locks.

    Write NAME as namespace/name; without one, it is "default" or that of your token.
    """


@lock.command("list")
@click.argument("namespace", required=False)
@common()
def list_locks(namespace: str | None) -> None:
    """List the locks that are held or waited for. Without NAMESPACE, list those of all namespaces."""
    options = options_of()
    listed: Iterator[list[LockView]] = pages(
        options, routes.LIST_LOCKS, "locks", {"namespace": namespace} if namespace else {}
    )
    columns: tuple[Column[LockView], ...] = (
        Column("LOCK", _name),
        Column("KIND", _kind, priority=2),
        Column("HELD BY", _holders),
        Column("TOKEN", lambda row: str(max((holder["token"] for holder in row["holders"]), default="–")), priority=3),
        Column("WAITING", lambda row: str(row["waiting"]), priority=1),
        Column(
            "SINCE",
            lambda row: format_instant(row["holders"][0]["since"] if row["holders"] else None, options),
            wide=True,
        ),
    )
    print_pages(options, (with_full_names("lock", rows) for rows in listed), columns, name="lock")


@lock.command()
@named("name")
@common()
def show(name: str) -> None:
    """Show the holders of a lock, and the queue of waiting owners."""
    options = options_of()
    row = options.get(routes.GET_LOCK.at(name_parameters("lock", name)))
    options.found_nothing = not row["kind"]
    waiting = enumerate(row["line"], 1)
    lost = enumerate(row["lost"], 1)
    lines = [
        ("lock", f"{row['namespace']}/{row['name']}"),
        ("kind", _kind(row) if row["kind"] else "free"),
        *((f"holder {n}", _holder(holder)) for n, holder in enumerate(row["holders"], 1)),
        *((f"lost {n}", f"{_holder(each)}, free {instant_in_words(each['free_at'], options)}") for n, each in lost),
        *((f"waits {n}", f"{_owner(each)}since {_since(each)}") for n, each in waiting),
        ("waiting", f"{row['waiting']} in all" if row["waiting"] > len(row["line"]) else ""),
    ]
    print_record(options, row, lines)


def _name(row: LockView) -> str:
    return short_name(f"{row['namespace']}/{row['name']}")


def _kind(row: LockView) -> str:
    if row["kind"] is None:
        return "–"
    return f"{row['kind']} of {row['permits']}" if row["kind"] == "semaphore" else str(row["kind"])


def _holders(row: LockView) -> str:
    owners = [holder["owner"] for holder in row["holders"]]
    more = f" and {len(owners) - 1} more" if len(owners) > 1 else ""
    return f"{owners[0]}{more}" if owners else "–"


def _since(row: Holder | Waiter) -> str:
    return instant_in_words(row["since"], options_of())


def _holder(row: Holder) -> str:
    return f"{_owner(row)}token {row['token']}, since {_since(row)}"


def _owner(row: ClaimView) -> str:
    # If a job's definition asks for the lock, the owner is "run ID", which already names the run.
    run = f", run {row['run']}" if row["run"] and row["owner"] != f"run {row['run']}" else ""
    return f"{row['owner']}{run}{', reads' if row['shared'] else ''}, "


@lock.command()
@named("name")
@click.argument("token", type=int)
@common()
def release(name: str, token: int) -> None:
    """Release the lock that was granted with TOKEN. The next owner in the lock's queue gets it at once.

    If `lock acquire` holds the lock, its command gets SIGTERM at the next renewal, within a third of the TTL.

    Exit code 6: the lock is no longer held under TOKEN. Nothing was changed.
    """
    from peercron.formats.api import locks as api

    options = options_of()
    row = options.call(api.RELEASE, api.TokenBody(token), name_parameters("lock", name))
    print_result(options, row, f"{name} is released", name="lock")


@lock.command(
    epilog="""\b
Example:
  peercron lock acquire reports/db --ttl 30s --wait 10s -- ./report.sh"""
)
@named("name")
@duration("--ttl", default="30s", help="How long the lock lasts; it is renewed while COMMAND runs.  [default: 30s]")
@duration("--wait", default="0s", help="How long to wait in the lock's queue.  [default: 0s]")
@click.option("--owner", help="Name of the holder, for others to see.  [default: host/process/thread]")
@click.option(
    "--kind",
    type=click.Choice(KINDS),
    help="Kind of the lock.  [default: semaphore if --permits is over 1, rw with --shared, otherwise mutex]",
)
@click.option(
    "--permits", type=click.IntRange(1), default=1, help="How many owners may hold the semaphore.  [default: 1]"
)
@click.option("--shared", is_flag=True, help="Share an rw lock with other readers.")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@common()
def acquire(
    name: str,
    ttl: float,
    wait: float,
    owner: str | None,
    kind: str | None,
    permits: int,
    shared: bool,
    command: tuple[str, ...],
) -> int:
    """Acquire a lock, run COMMAND while it is held, and release it.

    COMMAND gets PEERCRON_FENCING_TOKEN and PEERCRON_LOCK in its environment, and its exit code is passed on. If the
    lock cannot be renewed, COMMAND gets SIGTERM and then SIGKILL before anyone else can get the lock. That also works
    if this program is killed or hangs.

    Without COMMAND, the fencing token is printed, and the lock stays held until --ttl expires. The exit code is 124 if
    the lock is not free within --wait.
    """
    from peercron.formats.api.locks import AcquireBody

    require_linux("a command under a lock")
    from peercron.cli.coordination.run_under_lock import HeldLock, run_under_lock

    body = AcquireBody(owner or "", kind=kind, permits=permits or 1, shared=shared)
    held = HeldLock(options_of(), name, body, ttl_s=ttl, wait_s=wait)
    held.acquire()
    if command:
        return run_under_lock(held, command)
    options = options_of()
    row: Granted = {"lock": held.key, "token": held.token, "expires_in": ttl}
    if options.output in ("table", "wide"):
        click.echo(held.token)
    else:
        print_record(options, row, (), name="token")
    return 0
