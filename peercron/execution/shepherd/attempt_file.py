"""A file that a job can read as any user, while its attempt lasts."""

from __future__ import annotations

import os
import shutil
import tempfile

from peercron.execution.flow_result_files import PARENT, script_prefix


class AttemptFile:
    """Writes a text into a new folder of its own. `path` is empty if that fails, as on a full disk."""

    def __init__(self, records: str, *, name: str, text: str, mode: int) -> None:
        self.path = ""
        try:
            folder = tempfile.mkdtemp(prefix=script_prefix(records), dir=PARENT)
            self.path = os.path.join(folder, name)
            with open(self.path, "xb") as file:
                file.write(text.encode())
                os.fchmod(file.fileno(), mode)
            os.chmod(folder, 0o711)  # noqa: S103 - the job's user must reach the file
        except OSError:
            self.remove()

    def remove(self) -> None:
        if self.path:
            shutil.rmtree(os.path.dirname(self.path), ignore_errors=True)
            self.path = ""
