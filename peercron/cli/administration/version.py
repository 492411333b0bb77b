"""peercron version: the versions of peercron and of Python."""

from __future__ import annotations

import platform

import click

from peercron.cli.options import common, options_of
from peercron.cli.output import print_record
from peercron.version import __version__


@click.command()
@common()
def version() -> None:
    """Print the version of peercron and of Python."""
    row = {"version": __version__, "python": platform.python_version(), "platform": platform.system().lower()}
    text = f"{__version__} (Python {row['python']}, {row['platform']})"
    print_record(options_of(), row, [("peercron", text)], name="version")
