"""Prints the man page peercron(1). It has the help of each command, as `--help` does.

click-man does not fit: it leaves out commands that are loaded late, and the examples, and it escapes no text.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable, Iterator

import click

from peercron.cli.root import PROGRAM, cli
from peercron.version import __version__

_END = r""".SH FILES
.TP
/etc/peercron
The settings and the secret of the service.
.TP
/var/lib/peercron, /var/lib/peercron\-worker
The data of a node, and of a worker.
.SH SEE ALSO
.BR crontab (5),
.BR journalctl (1),
.BR systemctl (1)
"""


def escaped(text: str) -> str:
    """Return a line so that roff prints it as it is."""
    names = {"\\": r"\e", "-": r"\-", "'": r"\(aq", "`": r"\(ga", "^": r"\(ha", "~": r"\(ti"}
    return r"\&" + "".join(names.get(each, each if each.isascii() else rf"\[u{ord(each):04X}]") for each in text)


class RoffFormatter(click.HelpFormatter):
    """Writes the help of a command with the macros of man(7)."""

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:
        self.write(f"\\fB{escaped(prog)}\\fR {escaped(args)}\n")

    def write_heading(self, heading: str) -> None:
        self.write(f".PP\n\\fI{escaped(heading)}\\fR\n")

    def write_paragraph(self) -> None:
        """Write nothing: each text begins its own paragraph."""

    def write_text(self, text: str) -> None:
        for paragraph in text.split("\n\n"):
            first, *lines = paragraph.split("\n")
            if first.strip() == "\b":  # click's mark for lines that must stay as they are
                self.write("\n".join([".PP", ".nf", *map(escaped, lines), ".fi", ""]))
            else:
                self.write(f".PP\n{escaped(' '.join(paragraph.split()))}\n")

    def write_dl(self, rows: Iterable[tuple[str, str]], col_max: int = 30, col_spacing: int = 2) -> None:
        for term, meaning in rows:
            self.write(f".TP\n\\fB{escaped(term.strip())}\\fR\n{escaped(' '.join(meaning.split()))}\n")


def help_of(context: click.Context) -> str:
    formatter = RoffFormatter(width=1_000)
    context.command.format_help(context, formatter)
    return formatter.getvalue()


def commands_below(context: click.Context) -> Iterator[click.Context]:
    group = context.command
    for name in group.list_commands(context) if isinstance(group, click.Group) else ():
        if not (command := group.get_command(context, name)).hidden:
            inner = click.Context(command, info_name=name, parent=context)
            yield inner
            yield from commands_below(inner)


def man_page() -> str:
    root = click.Context(cli, info_name=PROGRAM, **cli.context_settings)
    usage, _, description = help_of(root).partition("\n")
    head = f'.TH PEERCRON 1 {time.strftime("%Y-%m-%d", time.gmtime())} "{PROGRAM} {__version__}"\n.nh\n.ad l\n'
    parts = [head, f".SH NAME\n{PROGRAM} \\- cron that outlives its machines\n.SH SYNOPSIS\n{usage}\n"]
    parts += [".SH DESCRIPTION\n", description.removeprefix(".PP\n"), ".SH COMMANDS\n"]
    parts += [f".SS {escaped(each.command_path)}\n{help_of(each)}" for each in commands_below(root)]
    return "".join([*parts, _END])


if __name__ == "__main__":
    sys.stdout.write(man_page())
