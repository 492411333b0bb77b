"""peercron reload: makes nodes import their Python modules again."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from peercron.cli.errors import FAILED, OK
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, print_line, print_record, print_rows

if TYPE_CHECKING:
    from peercron.formats.api.module_reload import ReloadedModule, ReloadedNode

    class _Row(ReloadedModule):
        node: str


#: Added to the request timeout, because the nodes respond only after they have imported the modules.
ANSWER_S = 100.0
COLUMNS: tuple[Column[_Row], ...] = (
    Column("NODE", lambda row: row["node"]),
    Column("MODULE", lambda row: row["module"] or "–"),
    Column("JOBS", lambda row: "–" if row["problem"] else str(row["jobs"]), priority=1),
    Column("RESULT", lambda row: row["problem"] or "imported", below=True),
)


@click.command("reload")
@click.option("--node", metavar="NAME", help="Only this node.  [default: all]")
@common()
def reload_modules(node: str | None) -> int:
    """Let the nodes import their Python modules again.

    These are the modules that the node option --import names. New runs get the new code. Active runs finish with the
    old code. If a module cannot be imported, or another node has newer code of it, its jobs stay as they are.

    Exit codes: 0 if all modules were imported, 1 if a module or a node failed.
    """
    from peercron.formats.api import module_reload as api

    options = options_of()
    answer = options.call(api.RELOAD, api.ReloadBody(node or None), answer_s=ANSWER_S)
    rows = list(_rows(answer["nodes"]))
    if options.for_people or options.output in ("jsonl", "name"):
        print_rows(options, rows, COLUMNS, name="node")
    else:
        print_record(options, answer, ())
    for note in answer.get("notes", ()):
        print_line(f"note: {note}", err=True)
    return FAILED if any(row["problem"] for row in rows) else OK


def _rows(nodes: list[ReloadedNode]) -> Iterator[_Row]:
    """Yield a row for each module, and one for each node without modules."""
    for node in nodes:
        nothing: ReloadedModule = {"module": "", "jobs": 0, "problem": node["problem"]}
        for module in node["modules"] or [nothing]:
            yield {"node": node["node"], **module}
