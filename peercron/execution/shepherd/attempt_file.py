"""A file that a job can read as any user, while its attempt lasts."""

from __future__ import annotations

import os
import shutil
from contextlib import suppress

from peercron.execution.flow_result_files import script_prefix
from peercron.execution.temporary_folders import PARENTS, create_folder


class AttemptFile:
    """Writes a text into a new folder of its own. `path` is empty if no temporary folder has room."""

    def __init__(self, records: str, *, name: str, text: str, mode: int) -> None:
        def fill(folder: str) -> None:
            with open(os.path.join(folder, name), "xb") as file:
                file.write(text.encode())
                os.fchmod(file.fileno(), mode)
            os.chmod(folder, 0o711)  # noqa: S103 - the job's user must reach the file

        self.path = ""
        with suppress(OSError):
            self.path = os.path.join(create_folder(PARENTS, script_prefix(records), fill), name)

    def remove(self) -> None:
        if self.path:
            shutil.rmtree(os.path.dirname(self.path), ignore_errors=True)
            self.path = ""
