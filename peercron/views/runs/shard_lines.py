"""The summary of a run with many shards as lines for people. The command line and the alerts share them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from peercron.core.part_names import part_name
from peercron.views.name_lists import first_names

if TYPE_CHECKING:
    from peercron.formats.api.runs import ShardSummary

#: People get a summary of a run with more shards than this, instead of a line for each shard.
SHARDS_TOLD_MAX: Final = 32
_FAILED: Final = ("failed", "timed_out", "lost")


def failed_count(summary: ShardSummary) -> int:
    """Return the number of shards that failed, timed out or were lost."""
    return sum(summary["states"].get(state, 0) for state in _FAILED)


def counts_line(summary: ShardSummary) -> str:
    """Return a line like "2000: 1990 succeeded, 10 failed"."""
    states = ", ".join(f"{count} {state.replace('_', ' ')}" for state, count in summary["states"].items())
    cut_off = f"; {summary['disconnected']} disconnected" if summary["disconnected"] else ""
    allowed = summary["failures_allowed"]
    return f"{summary['total']}: {states}{cut_off}" + (f"; {allowed} may fail" if allowed is not None else "")


def group_lines(summary: ShardSummary) -> Iterator[tuple[str, str, str]]:
    """Yield a label, a cause and some names for each group of failed shards, and then of left-out nodes."""
    groups = summary["failures"]
    for group in groups:
        cause = ": ".join(filter(None, (group["reason"], group["error"]))) or "no reason is known"
        if not group["error"] and any(other["error"] and other["reason"] == group["reason"] for other in groups):
            cause += " (no error line is kept)"
        names = first_names(group["nodes"], group["node_count"])
        if elements := group.get("elements"):
            names = first_names([part_name(each) for each in elements], group["count"]) + f" on {names}" * bool(names)
        yield f"{group['count']} {group['state'].replace('_', ' ')}", cause, names
    if others := failed_count(summary) - sum(group["count"] for group in groups):
        yield f"{others} more", "failed for other reasons", ""
    for nodes in summary["left_out_reasons"]:
        yield f"{nodes['count']} left out", nodes["reason"], first_names(nodes["nodes"], nodes["count"])
    if others := summary["left_out"] - sum(nodes["count"] for nodes in summary["left_out_reasons"]):
        yield f"{others} left out", "for other reasons", ""
