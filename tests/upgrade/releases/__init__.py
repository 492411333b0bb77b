"""The wheels of earlier releases."""

from __future__ import annotations

from pathlib import Path
from typing import Final, NamedTuple


class Release(NamedTuple):
    name: str
    level: int
    #: The version that the wheel and its nodes report.
    version: str

    @property
    def wheel(self) -> Path:
        return Path(__file__).with_name(f"peercron-{self.version}-py3-none-any.whl")


#: The releases that have a wheel, the oldest first.
WITH_WHEEL: Final = (
    Release("0.2.0", 2, "0.2.0"),
    Release("0.3.0", 3, "0.3.0.dev0"),
    Release("0.4.0", 4, "0.4.0.dev0"),
    Release("0.5.0", 5, "0.5.0"),
)
