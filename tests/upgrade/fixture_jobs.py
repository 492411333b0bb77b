"""A Python job whose calls and results are in the fixtures."""

from __future__ import annotations

from peercron import Job, PlainRunContext


class Price(Job):
    def run(self, ctx: PlainRunContext) -> dict[str, int]:
        return {"cents": 1_250}
