"""peercron pause and resume: pause the schedules of all jobs, and end this pause."""

from __future__ import annotations

import click

from peercron.cli.options import common, options_of
from peercron.cli.output import print_message


@click.command()
@common()
def pause() -> None:
    """Pause the schedules of all jobs.

    Slots that come due are skipped, and the ledger says why. Active runs continue. `peercron resume` ends the pause.
    """
    options = options_of()
    options.post("/v1/cluster:pause")
    print_message(options, "the cluster is paused: all slots are skipped until `peercron resume`")


@click.command()
@common()
def resume() -> None:
    """End `peercron pause`.

    Each job continues with its next slot. Slots that were skipped during the pause are not run later. Jobs that were
    paused with `job pause` stay paused.
    """
    options = options_of()
    options.post("/v1/cluster:resume")
    print_message(options, "the cluster is resumed")
