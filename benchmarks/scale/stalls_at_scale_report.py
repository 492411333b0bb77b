"""The measurements of each phase of stalls_at_scale.py, and the table that shows them."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from benchmarks.scale.node_stalls import SlowCallback, slow_callbacks
from benchmarks.support.report import markdown_table


@dataclass(slots=True)
class Phase:
    """The measurements of one phase of the benchmark."""

    name: str
    leader: str = ""
    took_s: float = 0.0
    note: str = ""
    #: The callback of the leader's event loop with the longest duration.
    longest: SlowCallback | None = None
    #: The callback of the leader's event loop with the most processor time.
    busiest: SlowCallback | None = None
    response_ms: float = 0.0
    write_gap_ms: float = 0.0
    slow_callbacks: dict[str, list[SlowCallback]] = field(default_factory=dict)
    resident_mb: dict[str, float] = field(default_factory=dict)


def longest_and_busiest(path: Path, from_ns: int, to_ns: int) -> tuple[SlowCallback | None, SlowCallback | None]:
    """Return the callback with the longest duration, and the one with the most processor time."""
    callbacks = [
        each for each in slow_callbacks(path, from_ns, to_ns) if not each.what.startswith("garbage collection")
    ]
    return next(iter(callbacks), None), max(callbacks, key=lambda each: each.cpu_ms, default=None)


def table(phases: list[Phase]) -> str:
    """Return a Markdown table with a row for each phase."""
    head = ["phase", "duration s", "longest ms", "busiest ms", "response ms", "write gap ms", "MB", "busiest callback"]
    return markdown_table([head, *(_row(phase) for phase in phases)])


def _row(phase: Phase) -> list[str]:
    resident_mb = max(phase.resident_mb.values(), default=0.0)
    name = f"{phase.name} ({phase.note})" if phase.note else phase.name
    longest_ms = f"{phase.longest.wall_ms:.0f}" if phase.longest else "<5"
    busiest_ms = f"{phase.busiest.cpu_ms:.0f}" if phase.busiest else "<5"
    figures = [f"{phase.took_s:.1f}", longest_ms, busiest_ms, f"{phase.response_ms:.0f}", f"{phase.write_gap_ms:.0f}"]
    return [name, *figures, f"{resident_mb:.0f}", phase.busiest.what if phase.busiest else ""]
