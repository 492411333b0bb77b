"""Collects the outputs that a search has left out, by job, host and cause."""

from __future__ import annotations

from typing import Final

from peercron.formats.api.history import SearchGap

#: A response lists this many gaps, and then one that counts the rest.
GAPS_MAX: Final = 20


class Gaps:
    def __init__(self) -> None:
        self._gaps: dict[tuple[str, str, str], SearchGap] = {}

    def add(self, why: str, *, job: str = "", run: str = "", node: str = "", outputs: int = 0) -> None:
        gap = self._gaps.setdefault((job, node, why), SearchGap(job=job, run=run, node=node, outputs=0, why=why))
        gap["run"], gap["outputs"] = min(gap["run"], run), gap["outputs"] + outputs

    def listed(self) -> list[SearchGap]:
        gaps = [self._gaps[key] for key in sorted(self._gaps)]
        if len(gaps) > GAPS_MAX + 1:
            why = f"{len(gaps) - GAPS_MAX:,} more gaps are not listed; choose fewer jobs or a shorter period"
            gaps[GAPS_MAX:] = [SearchGap(job="", run="", node="", outputs=0, why=why)]
        return gaps
