"""Explains how a past slot ended: `peercron job explain --at`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from peercron.cli.monitoring.history.ended_runs import print_missing
from peercron.cli.options import Options
from peercron.cli.output import print_line, print_record
from peercron.cli.route_paths import job_path
from peercron.cli.terminal.job_output import plain_reason

if TYPE_CHECKING:
    from peercron.formats.api.history import SlotExplanation


def print_slot(options: Options, name: str, at: str) -> None:
    """Print what happened to a job at a past time. The node parses `at`, because it knows the job's time zone."""
    answer: SlotExplanation = options.get(job_path(name, "/slot"), at=at)
    if options.for_people:
        for sentence in answer["why"]:
            print_line(plain_reason(sentence))
    else:
        print_record(options, answer, (), name="job")
    print_missing(answer["missing"], options)
