"""Shows the progress of a long transfer as one line on stderr, if stderr is a terminal."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

import click

#: Width of the bar, in characters.
WIDTH = 30
#: The line is redrawn after this many bytes, or after 1/STEPS of the total if that is less.
STEP_BYTES = 256 * 1024
STEPS = 100


def with_progress(pieces: Iterable[bytes], label: str, total: int | None = None) -> Iterator[bytes]:
    """Yield the pieces, and show the number of bytes transferred. If `total` is known, show a progress bar too."""
    if not sys.stderr.isatty():
        yield from pieces
        return
    done, drawn = 0, -STEP_BYTES
    try:
        for piece in pieces:
            yield piece
            done += len(piece)
            if done - drawn >= min(STEP_BYTES, (total or STEPS * STEP_BYTES) // STEPS) or done == total:
                drawn = done
                click.echo(f"\r{label}  {progress_line(done, total)}", err=True, nl=False)
    finally:
        click.echo("\r\033[K", err=True, nl=False)


@contextmanager
def while_waiting(label: str) -> Iterator[None]:
    """Show the label and the seconds that have passed, until the block ends. Shows nothing without a terminal."""
    if not sys.stderr.isatty():
        yield
        return
    ended = threading.Event()

    def draw() -> None:
        seconds = 0
        while not ended.wait(1):
            seconds += 1
            click.echo(f"\r{label}  {seconds}s", err=True, nl=False)

    thread = threading.Thread(target=draw, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
        click.echo("\r\033[K", err=True, nl=False)


def progress_line(done: int, total: int | None) -> str:
    """Format the progress in bytes.

    >>> progress_line(256, 512)
    '███████████████                256 B of 512 B'
    """
    if total is None:
        return format_size(done)
    filled = WIDTH * done // max(1, total)
    return f"{'█' * filled:<{WIDTH}} {format_size(done)} of {format_size(total)}"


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
