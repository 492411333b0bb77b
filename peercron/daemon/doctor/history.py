"""Findings of `peercron doctor` about the history of this node."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from peercron.node.history.damage import aside_path
from peercron.node.injected_dependencies import HISTORY
from peercron.node.port import HistoryPort
from peercron.system.host.file_status import exists
from peercron.units import format_instant
from peercron.views.doctor.finding import Finding, note, warning

#: How long a lost file is mentioned if other nodes had all of its runs.
REPAIRED_MS: Final = 86_400_000


def history_findings(where: str, history: HistoryPort, data_dir: Path, now_ms: int) -> Iterator[Finding]:
    """Yield a finding if the history is not written, is not complete, or was lost lately."""
    if history.problem:
        advice = "check the disk of --data-dir; as soon as it works again, the node adds the missing runs by itself"
        yield warning("history_not_written", where, f"the history is not written: {history.problem}", advice)
    loss, gaps = history.loss, history.gaps
    cause = f"the history file {loss.why} at {_second(loss.at_ms)}; " if loss is not None else ""
    whole_from = _second(max((gap.through_ms + 999 for gap in gaps), default=0))
    lacks_runs = not all(gap.final for gap in gaps)
    if history.copy_problem and (lacks_runs or not all(gap.final for gap in history.audit_gaps)):
        what = f"{cause}runs or audit entries may be missing, and the node cannot copy them from other members"
        yield (note if loss is None else warning)("history_incomplete", where, what, history.copy_problem)
    elif lacks_runs:
        what = f"{cause}runs before {whole_from} may be missing until the node has copied them from another node"
        advice = "wait; if this stays, check that all members are online and reach each other's HTTP ports"
        yield (note if loss is None else warning)("history_incomplete", where, what, advice)
    elif loss is not None and (gaps or now_ms - loss.at_ms < REPAIRED_MS):
        aside = aside_path(data_dir / HISTORY)
        advice = "check the disk, and programs that clean up --data-dir"
        advice += f"; the damaged file is {aside}, and may be deleted" * exists(aside)
        if gaps:
            what = f"{cause}no other node has all earlier runs, so the history is known from {whole_from} on"
            yield note("history_lost", where, what, advice)
        else:
            yield note("history_repaired", where, f"{cause}the history is complete again", advice)


def _second(at_ms: int) -> str:
    return format_instant(at_ms - at_ms % 1_000)
