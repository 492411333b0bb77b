"""peercron pause and resume: pause the schedules of all jobs, and end this pause."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from peercron.cli.instant_options import until_option
from peercron.cli.jobs.active_runs import note_on_cluster
from peercron.cli.options import Options, common, duration, options_of
from peercron.cli.output import print_message, print_record
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.formats.api.cluster import Status
    from peercron.formats.api.jobs import JobView


@click.command()
@duration("--for", "for_", help="Resume after this time, like 2h.  [default: only `resume` ends the pause]")
@until_option
@common()
def pause(for_: float | None, until: str | None) -> None:
    """Pause the schedules of all jobs.

    Slots that come due are skipped, and calls of webhooks are refused. Active runs continue. Backfills, events, files
    and jobs with `at` wait until `peercron resume` ends the pause.
    """
    from peercron.formats.api import cluster as api

    options = options_of()
    before = options.connection().ask(routes.GET_STATUS) if options.for_people else None
    status = options.call(api.PAUSE, api.ClusterPauseBody(for_, until))
    print_record(options, status, (), name="cluster")
    end = options.zone.phrase(until) if (until := status.get("paused_until")) else "`peercron resume`"
    replaced = replaced_pause(options, before, status)
    print_message(options, f"the cluster is paused: scheduled slots are skipped until {end}{replaced}")
    if options.for_people and (note := note_on_cluster(options)):
        print_message(options, note)


def replaced_pause(options: Options, before: Status | JobView | None, after: Status | JobView) -> str:
    """Return the end of a sentence about the pause that a new one has replaced, or "" if nothing of it is lost."""
    if before is None or not before["paused"]:
        return ""
    until, note = before.get("paused_until"), before.get("pause_note")
    if until == after.get("paused_until") and note in (None, after.get("pause_note")):
        return ""
    end = f"until {options.zone.phrase(until)}" if until else "without an end"
    return f"; this replaces the pause {end}{f' ({note})' if note else ''}"


@click.command()
@common()
def resume() -> None:
    """End `peercron pause`.

    The work that has waited begins, and each job continues with its next slot. Skipped slots are not run later, so the
    command names each job whose last slot was skipped, with its repair. Jobs paused with `job pause` stay paused.
    """
    from peercron.formats.api import cluster as api
    from peercron.formats.api.endpoint import NoFields

    options = options_of()
    resumed = options.call(api.RESUME, NoFields())
    print_record(options, resumed, (), name="cluster")
    print_message(options, "the cluster is resumed")
    for each in resumed.get("skipped", ()):
        name, slot = each["job"].removeprefix("default/"), options.zone.phrase(each["slot"])
        print_message(options, f"{name}: its last slot, {slot}, fell into the pause; repair: {each['command']}")
