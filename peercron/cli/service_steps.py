"""Prints the commands that carry out an advice, on a host that has the service."""

from __future__ import annotations

import os
from contextlib import suppress

import click

from peercron.cli import options as global_options
from peercron.cli.options import Options
from peercron.cli.output import print_line
from peercron.errors import PeercronError
from peercron.system.text.control_characters import printable


def _steps_here(advice: str) -> list[str]:
    """Return the steps of an advice about any member or worker, if this host has a member."""
    if not os.path.exists(global_options.INSTALLED_UNIT):  # checked first, so that other hosts skip the imports
        return []
    from peercron.cli.service import host, plans, unit_files
    from peercron.system.config.service_steps import Installation, is_about_workers, service_steps

    service = Installation(is_worker=is_about_workers(advice))
    if not service.is_worker:
        with suppress(OSError, PeercronError):  # only root may read settings with a secret
            service = Installation(data_dir=plans.data_folder(host.this_host(), unit_files.MEMBER))
    return service_steps(advice, service, of_command=True)


def print_steps(options: Options, *advices: str, err: bool = False) -> None:
    """Print each step of these advices once, on one line, so that it can be copied."""
    if options.for_people:
        for step in dict.fromkeys(step for advice in advices for step in _steps_here(advice)):
            click.echo(printable(f"  {step}"), err=err)


def print_steps_of_error(options: Options, error: PeercronError) -> None:
    """Print the steps for the error of a command, which may be the service itself."""
    if "INVOCATION_ID" in os.environ:  # systemd sets it
        from peercron.system.config.own_service import own_steps

        if steps := own_steps(error.message):
            for step in steps:
                print_line(f"peercron: {step}", err=True)
            return
    print_steps(options, error.message, err=True)
