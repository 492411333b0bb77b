"""The text of a mail whose output the disk has refused. The result of the attempt still has the end of that output."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from peercron.core.reasons.outcomes import OUTPUT_LOST
from peercron.execution.outputs.missing_files import UNWRITTEN

if TYPE_CHECKING:
    from peercron.execution.interfaces import AttemptResult

#: The text for an output of which nothing is known.
UNWRITTEN_LINE: Final = f"... {UNWRITTEN} ...\n".encode()


def text_in_place_of_file(result: AttemptResult) -> bytes:
    """Return what to mail if the output has no file, or an empty one. Empty: the disk has refused nothing."""
    if OUTPUT_LOST not in result.reason:
        return b""
    return f"... {UNWRITTEN}; this is its end ...\n{result.output_tail}".encode(errors="replace")
