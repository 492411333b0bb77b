"""Scripts on the command line: the option --script, and the diff of a changed script."""

from __future__ import annotations

import click

from peercron.cli.options import PATH
from peercron.cli.output import print_data_line
from peercron.system.redaction.credentials import without_passwords


def _read(ctx: click.Context, param: click.Parameter, path: str | None) -> str | None:
    if path is None or ctx.resilient_parsing:  # the completion of the shell must not wait for standard input
        return None
    from peercron.formats.jobspec.scripts import read_script, script_name_of

    ctx.params["script_name"] = script_name_of(path)
    try:
        return read_script(path)
    except ValueError as error:
        raise click.BadParameter(str(error), ctx, param) from None


#: The command gets the text of the script, or None. With a script, it also gets `script_name`.
script_option = click.option(
    "--script",
    type=PATH,
    metavar="FILE",
    callback=_read,
    help="Send this script along, and run it by its #! line, instead of CMD. - is standard input.",
)


def print_script_diff(before: str, after: str) -> None:
    """Print the changed lines of a script, below the name of its job."""
    from peercron.formats.jobspec.line_diffs import script_diff

    print_data_line("    script:")
    for line in script_diff(before, after):
        print_data_line(f"      {without_passwords(line)}")
