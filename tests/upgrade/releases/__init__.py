"""The wheels of earlier releases."""

from __future__ import annotations

import fcntl
import zipfile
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

    def unpack_into(self, folder: Path) -> dict[str, str]:
        """Unpack the wheel unless it is there. Returns the variables with which Python imports it, not this version.

        Several processes can share the folder, so that only the first one has to compile a module.
        """
        unpacked = folder / self.wheel.stem
        with (folder / f"{self.name}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not unpacked.exists():
                with zipfile.ZipFile(self.wheel) as wheel:
                    wheel.extractall(unpacked)
        return {"PYTHONSAFEPATH": "1", "PYTHONPATH": str(unpacked), "PYTHONDONTWRITEBYTECODE": ""}


#: The releases that have a wheel, the oldest first.
WITH_WHEEL: Final = (
    Release("0.2.0", 2, "0.2.0"),
    Release("0.3.0", 3, "0.3.0.dev0"),
    Release("0.4.0", 4, "0.4.0.dev0"),
    Release("0.5.0", 5, "0.5.0"),
    Release("0.6.0", 6, "0.6.0"),
    Release("0.7.0", 7, "0.7.0"),
)
