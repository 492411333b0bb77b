"""peercron pool: limit how many runs of several jobs are active at the same time."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from peercron.cli.administration.completion import named
from peercron.cli.named_row_commands import table_group
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, print_record
from peercron.formats.api import routes
from peercron.formats.api.routes import checked_name

if TYPE_CHECKING:
    from peercron.formats.api.pools_and_calendars import Pool

_COLUMNS: tuple[Column[Pool], ...] = (
    Column("SIZE", lambda row: str(row["size"])),
    Column("USED", lambda row: str(row["used"])),
    Column("WAITING", lambda row: str(len(row["waiting"]) + row.get("waiting_items", 0)), priority=1),
    Column("RATE", lambda row: row.get("rate", "–")),
    Column("NEXT", lambda row: row["waiting"][0] if row["waiting"] else "–", wide=True),
)
pool = table_group(
    "pool",
    routes.LIST_POOLS,
    routes.DELETE_POOL,
    "Manage pools. A pool limits how many runs of its jobs are active at the same time, on all nodes together. Its "
    "rate limits how many start in any period. Further "
    'runs wait in the pool\'s queue. To add a job to a pool, set pool = "NAME" in the job.',
    _COLUMNS,
)


@pool.command("set")
@named("name")
@click.argument("size", type=click.IntRange(0), required=False)
@click.option(
    "--rate",
    metavar="RATE",
    help="How many attempts may start in any period, like 14/s or 100/15m. `none` removes the rate. "
    " [default: no change]",
)
@common()
def set_pool(name: str, size: int | None, rate: str | None) -> None:
    """Create a pool, or change its size or rate. With size 0 no run of the pool starts.

    Without SIZE, the pool must exist, and keeps its size.
    """
    from peercron.formats.api import pools_and_calendars as api

    if size is None and rate is None:
        raise click.UsageError("nothing to set: give SIZE, --rate, or both")
    options, body = options_of(), api.PoolBody(size, rate)
    row = options.call(api.PUT_POOL, body, {"name": checked_name("pool", name)})
    limit = f", rate {row['rate']}" if "rate" in row else ""
    print_record(options, row, [("pool", f"{name}: {row['used']} of {row['size']} used{limit}")])
