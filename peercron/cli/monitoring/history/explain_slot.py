"""Explains how a past slot ended: `peercron job explain --at`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from peercron.cli.jobs.job_zones import use_zone_of_job
from peercron.cli.monitoring.history.ended_runs import print_missing
from peercron.cli.options import Options
from peercron.cli.output import in_zone, print_line, print_record
from peercron.cli.terminal.job_output import plain_reason
from peercron.errors import Refused
from peercron.formats.api import routes

if TYPE_CHECKING:
    pass


def print_slot(options: Options, name: str, at: str) -> None:
    """Print what happened to a job at a past time. The node parses `at`, because it knows the job's time zone."""
    answer = options.get(routes.EXPLAIN_SLOT.of(name), at=at)
    if options.for_people:
        _use_zone(options, name)
        sentences = [in_zone(plain_reason(sentence)) for sentence in answer["why"]]
        for sentence in sentences:
            print_line(sentence)
        if not any(f" {options.zone.name}" in sentence for sentence in sentences):
            print_line(f"times are in {options.zone.name}")
    else:
        print_record(options, answer, (), name="job")
    print_missing(answer["missing"], options)


def _use_zone(options: Options, name: str) -> None:
    try:
        use_zone_of_job(options, name)
    except Refused as error:
        if error.code != "not_found":
            raise
        options.use_zone("UTC")  # the history outlasts a job, and the node then explains it in UTC
