"""The finding of `peercron doctor` about an install that Python has to compile at each start."""

from __future__ import annotations

import os.path
from collections.abc import Iterator
from typing import Final

from peercron.views.findings import Finding, note

#: Python has just stored the bytecode of this module, if it may. An installer has done so for all modules or for none.
_IS_MISSING: Final = os.path.isfile(__file__) and not os.path.isfile(__spec__.cached or "")


def bytecode_findings(where: str) -> Iterator[Finding]:
    if _IS_MISSING:
        what = "peercron is installed without bytecode, and Python cannot store it: each start takes twice as long"
        advice = "give uv the flag --compile-bytecode, or run `python -m compileall` on the whole of site-packages"
        yield note("no_bytecode", where, what, advice)
