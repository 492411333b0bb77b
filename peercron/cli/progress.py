"""Shows the progress of a long transfer or wait as one line on stderr, if stderr is a terminal."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager


@contextmanager
def progress_line(label: str, total: int | None = None) -> Iterator[Callable[[Iterable[bytes]], Iterator[bytes]]]:
    """Show the label and the time that has passed, until the block ends. `total`: the bytes of a transfer, if known.

    Yields a function that passes the pieces of a transfer on, and counts their bytes. Each call counts from 0.
    """
    if not sys.stderr.isatty() or os.environ.get("TERM") == "dumb":
        yield iter
        return
    from rich.console import Console  # imported here, because rich loads slowly
    from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

    console = Console(stderr=True, color_system=None)
    line = Progress(
        TextColumn("{task.description}", markup=False),
        *[BarColumn()] * (total is not None),
        TextColumn("{task.fields[size]}"),
        TimeElapsedColumn(),
        console=console,
        transient=True,
        redirect_stdout=False,
    )
    task = line.add_task(label, total=total, size="")

    def counting(pieces: Iterable[bytes]) -> Iterator[bytes]:
        done, of_total = 0, "" if total is None else f" of {format_size(total)}"
        for piece in pieces:
            yield piece
            done += len(piece)
            line.update(task, completed=done, size=format_size(done) + of_total)

    with line:
        console.show_cursor(show=True)  # rich has hidden it, and a signal would leave it so
        yield counting


def format_size(count: int) -> str:
    """Format a number of bytes.

    >>> format_size(1_536)
    '1.5 KiB'
    """
    size, unit = float(count), "B"
    for larger in ("KiB", "MiB", "GiB"):
        if size < 1024:
            break
        size, unit = size / 1024, larger
    return f"{size:.1f} {unit}" if unit != "B" else f"{count} B"
