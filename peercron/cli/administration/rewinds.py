"""peercron rewind: take the cluster's time back after a wrong clock."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from peercron.cli.options import Options, common, confirm, options_of, yes_option
from peercron.cli.output import print_record, print_result
from peercron.units import counted, format_duration

if TYPE_CHECKING:
    from peercron.formats.api.rewinds import RewindView, RewoundJob


@click.command()
@click.option("--dry-run", is_flag=True, help="Only show what would happen.")
@yes_option
@common()
def rewind(dry_run: bool, yes: bool) -> None:
    """Take the cluster's time back after a clock was ahead.

    Set the clocks right first. The command shows what it will do, and asks only on a terminal: in a script, it goes
    ahead at once. Slots that were missed because of the wrong time come due again. Slots that ran too early do not run
    twice.
    """
    from peercron.formats.api import rewinds as api
    from peercron.formats.api.endpoint import NoFields, NoQuery

    options = options_of()
    view = options.call(api.PREVIEW, NoQuery(), params=options.read_params)
    if options.for_people:
        print_record(options, view, _lines(options, view))
    if not view["ahead_ms"]:
        result = "the cluster's time is not ahead of the clocks: nothing to do"
    elif dry_run:
        result = "nothing was changed; if the clocks are right, run `peercron rewind`"
    else:
        confirm("are the clocks right, and shall the cluster's time go back?", yes=yes)
        view, result = options.call(api.REWIND, NoFields()), "the cluster's time is that of the clocks again"
    print_result(options, view, result, name="ahead_ms")


def _lines(options: Options, view: RewindView) -> list[tuple[str, str]]:
    ahead = f" ({format_duration(view['ahead_ms'] // 1000 * 1000)} ahead)" if view["ahead_ms"] else ""
    jobs, unlisted = view["jobs"], view["total"] - len(view["jobs"])
    return [
        ("cluster's time", options.zone.sentences(view["cluster_time"]) + ahead),
        ("clocks", options.zone.sentences(view["clock_time"])),
        (
            "due again",
            "\n".join(
                f"{job['job']}: at least {counted(job['due_again'], 'slot')}" for job in jobs if job["due_again"]
            ),
        ),
        ("ran early", "\n".join(options.zone.sentences(line) for job in jobs for line in _early_slots(job))),
        ("not listed", counted(unlisted, "more job") if unlisted else ""),
        ("note", "slots that ran early do not run again" if any(job["ran"] for job in jobs) else ""),
    ]


def _early_slots(job: RewoundJob) -> list[str]:
    texts = [
        each["first"] if each["first"] == each["last"] else f"perhaps all from {each['first']} to {each['last']}"
        for each in job["ran"]
    ]
    if unlisted := job["ran_count"] - len(texts):
        texts.append(f"and {unlisted} more")
    return [f"{job['job']}: {text}" for text in texts]
