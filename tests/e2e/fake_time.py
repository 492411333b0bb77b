"""Moves the wall clock of real processes, with libfaketime."""

from __future__ import annotations

from pathlib import Path


class FakeTime:
    def __init__(self, folder: Path) -> None:
        (library,) = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
        self._file = folder / "clock"
        self.prefix = ["env", f"LD_PRELOAD={library}", f"FAKETIME_TIMESTAMP_FILE={self._file}", "FAKETIME_NO_CACHE=1"]
        self.prefix += ["FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"]
        # Otherwise the library shifts the deadlines of timed waits, and threads that wait for the GIL spin.
        self.prefix += ["FAKETIME_FORCE_MONOTONIC_FIX=0"]
        self.set("+0")

    def set(self, offset: str) -> None:
        self._file.with_suffix(".new").write_text(offset)
        self._file.with_suffix(".new").replace(self._file)
