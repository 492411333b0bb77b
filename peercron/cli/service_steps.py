"""Prints the commands that carry out an advice, on a host that has the service."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress

import click

from peercron.cli import options as global_options
from peercron.cli.options import Options
from peercron.cli.output import print_line
from peercron.errors import PeercronError
from peercron.system.service_steps import Action, ServiceStep, steps_of
from peercron.system.text.control_characters import printable


def _lines_here(steps: Sequence[ServiceStep]) -> list[str]:
    """Return the lines of steps about any member or worker, if this host has a member."""
    # A command has flags like those of a node. So an advice that does not say whose setting it means is about those.
    steps = [step for step in steps if step.about or step.action not in (Action.CHANGE_SETTING, Action.SEE_DATA_DIR)]
    if not steps or not os.path.exists(global_options.INSTALLED_UNIT):  # first, so that other hosts skip the imports
        return []
    from peercron.cli.service import host, plans, unit_files
    from peercron.system.config.service_steps import Installation, step_lines

    service = Installation()
    with suppress(OSError, PeercronError):  # only root may read settings with a secret
        service = Installation(data_dir=plans.data_folder(host.this_host(), unit_files.MEMBER))
    return step_lines(steps, service)


def print_steps(options: Options, *sources: object, err: bool = False) -> None:
    """Print each step once, on one line, so that it can be copied. The sources are those of `steps_of`."""
    if options.for_people:
        for line in _lines_here(steps_of(*sources)):
            click.echo(printable(f"  {line}"), err=err)


def print_steps_of_error(options: Options, error: PeercronError) -> None:
    """Print the steps for the error of a command, which may be the service itself."""
    if "INVOCATION_ID" in os.environ:  # systemd sets it
        from peercron.system.config.own_service import own_steps

        if steps := own_steps(error):
            for step in steps:
                print_line(f"peercron: {step}", err=True)
            return
    print_steps(options, error, err=True)
