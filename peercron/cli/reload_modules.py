"""peercron reload: makes nodes import their Python modules again."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click

from peercron.cli.errors import FAILED, OK
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, Row, print_record, print_rows

#: Added to the request timeout, because the nodes respond only after they have imported the modules.
ANSWER_S = 100.0
COLUMNS = (
    Column("NODE", lambda row: row["node"]),
    Column("MODULE", lambda row: row["module"] or "–"),
    Column("JOBS", lambda row: "–" if row["problem"] else str(row["jobs"])),
    Column("RESULT", lambda row: row["problem"] or "imported"),
)


@click.command("reload")
@click.option("--node", metavar="NAME", help="Only this node.  [default: all]")
@common()
def reload_modules(node: str | None) -> int:
    """Let the nodes import their Python modules again.

    These are the modules that the node option --import names. New runs get the new code. Active runs finish with the
    old code. If a module cannot be imported, its jobs stay as they are.

    Exit codes: 0 if all modules were imported, 1 if a module or a node failed.
    """
    options = options_of()
    body = {"node": node} if node else {}
    answer: dict[str, Any] = options.connection().request("POST", "/v1/modules:reload", body, answer_s=ANSWER_S).json
    rows = list(_rows(answer["nodes"]))
    if options.for_people or options.output in ("jsonl", "name"):
        print_rows(options, rows, COLUMNS, name="node")
    else:
        print_record(options, answer, ())
    return FAILED if any(row["problem"] for row in rows) else OK


def _rows(nodes: list[Row]) -> Iterator[Row]:
    """Yield a row for each module, and one for each node without modules."""
    for node in nodes:
        modules = node["modules"] or [{"module": "", "jobs": 0, "problem": node["problem"]}]
        yield from ({"node": node["node"], **module} for module in modules)
