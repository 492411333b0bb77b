"""peercron pause and resume: pause the schedules of all jobs, and end this pause."""

from __future__ import annotations

import click

from peercron.cli.options import common, options_of
from peercron.cli.output import print_message, print_record


@click.command()
@common()
def pause() -> None:
    """Pause the schedules of all jobs.

    Slots that come due are skipped, and the ledger says why. Active runs continue. `peercron resume` ends the pause.
    """
    from peercron.api import cluster as api
    from peercron.api.endpoint import NoFields

    options = options_of()
    print_record(options, options.call(api.PAUSE, NoFields()), (), name="cluster")
    print_message(options, "the cluster is paused: all slots are skipped until `peercron resume`")


@click.command()
@common()
def resume() -> None:
    """End `peercron pause`.

    Each job continues with its next slot. Slots that were skipped during the pause are not run later. Jobs that were
    paused with `job pause` stay paused.
    """
    from peercron.api import cluster as api
    from peercron.api.endpoint import NoFields

    options = options_of()
    print_record(options, options.call(api.RESUME, NoFields()), (), name="cluster")
    print_message(options, "the cluster is resumed")
