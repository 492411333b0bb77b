"""Findings of `peercron doctor` about the long turns of the event loop that this node has logged."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from peercron.daemon.doctor.logged_warnings import RECENT_MS
from peercron.system.telemetry.recent_warnings import LoggedProblem
from peercron.views.doctor.finding import Finding, note, warning

#: A turn of this length is a warning, because it can cost the node its session. A shorter one is a note.
WARNING_MS: Final = 1_000
#: The field `spent` of a long turn -> what the node did, and the advice.
_MEANINGS: Final = {
    "computing": (
        "it computed",
        "send heavy requests to another node, and report the line `long_turn` of a log with --log-level debug",
    ),
    "waiting_for_cpu": ("it waited for a processor", "check what else runs on the host, and the node's CPU limit"),
    "waiting": ("it waited", "check the disk of --data-dir, and whether the host swaps or was paused"),
}


def long_turn_findings(where: str, problems: Iterable[LoggedProblem], now_ms: int) -> Iterator[Finding]:
    """Yield a finding about the longest recent turn of each kind. `now_ms`: wall clock."""
    recent = [each for each in problems if each.event == "long_turn" and now_ms - each.last_ms <= RECENT_MS]
    for spent, (doing, advice) in _MEANINGS.items():
        turns = [each.fields for each in recent if each.fields["spent"] == spent]
        if not turns:
            continue
        longest = max(turns, key=lambda fields: fields["took_ms"])
        place = f" in {longest['cause']}, at {longest['at']}" if longest["at"] else ""
        what = f"the event loop stood still for {longest['took_ms']} ms: {doing}{place}"
        severity = warning if longest["took_ms"] >= WARNING_MS else note
        yield severity("long_turn", where, what, advice)
