"""Runs a node like `python -m peercron`, but tests can set the wall clock of the node.

>>> use_settable_clock(node, folder)  # before the node starts        # doctest: +SKIP
>>> set_clock(node, folder, 5_000)    # the clock is 5 seconds ahead  # doctest: +SKIP
"""

from __future__ import annotations

import sys
from importlib import import_module
from pathlib import Path

from peercron.clock import SystemClock
from tests.e2e.processes import Node


def use_settable_clock(node: Node, folder: Path) -> None:
    """Change the command of a node so that `set_clock` can set its clock. Call this before the node starts."""
    set_clock(node, folder, 0)
    at = node.command.index("peercron")
    node.command[at : at + 1] = "tests.e2e.wrong_clock", str(_file(node, folder))


def set_clock(node: Node, folder: Path, wrong_by_ms: int) -> None:
    path = _file(node, folder)
    path.with_suffix(".new").write_text(str(wrong_by_ms), encoding="ascii")
    path.with_suffix(".new").replace(path)


def _file(node: Node, folder: Path) -> Path:
    return folder / f"{node.name}.clock"


def main() -> None:
    """Run the node. The first argument is the file with the error of its clock in milliseconds."""
    path, system_wall_ms = Path(sys.argv.pop(1)), SystemClock.wall_ms

    def wall_ms(clock: SystemClock) -> int:
        return system_wall_ms(clock) + int(path.read_text(encoding="ascii"))

    SystemClock.wall_ms = wall_ms  # type: ignore[method-assign, assignment]
    import_module("peercron.cli").main()


if __name__ == "__main__":
    main()
