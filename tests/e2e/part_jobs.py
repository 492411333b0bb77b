"""The Python steps of `test_for_each`."""

from __future__ import annotations

import peercron


@peercron.job
def measure(file: str = "none") -> dict[str, object]:
    return {"file": file}


@peercron.job
def gather(ctx: peercron.Context) -> dict[str, object]:
    return {name: [part["file"] for part in ctx.results[name]["parts"]] for name in ("convert", "measure")}


@peercron.job
def double(ctx, file):
    assert ctx.attempt == 2
    return file and file * 2
