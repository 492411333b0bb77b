"""The file from which an interpreter reads the script of an attempt.

The node executes the interpreter, never the file, so a mount with `noexec` does no harm. The file has a real path if
possible, because some interpreters, such as Node.js, resolve that path. On a full or read-only disk it is in memory.
"""

from __future__ import annotations

import fcntl
import os
import pwd
import shutil
import tempfile
from typing import Final

from peercron.execution.flow_result_files import PARENT, script_prefix
from peercron.execution.guardian.protocol import Launch
from peercron.system import linux
from peercron.system.shell.scripts import interpreter_of

#: Only the job's user may read the script. `core.error_lines` knows its paths.
_MODE: Final = 0o500
#: A script in memory has at least this descriptor. Scripts redirect the low ones, and shells take those after 9.
_DESCRIPTOR_MIN: Final = 100


class ScriptFile:
    """Writes the script of a launch to disk, and sets the launch's `argv`. If that fails, `argv` stays empty.

    The script is alone in its folder, because Python imports modules from there.
    """

    def __init__(self, launch: Launch, records: str) -> None:
        self._folder = ""
        try:
            self._folder = tempfile.mkdtemp(prefix=script_prefix(records), dir=PARENT)
            path = os.path.join(self._folder, "script")
            _write(path, launch["script"], launch["user"])
            os.chmod(self._folder, 0o711)  # noqa: S103 - the job's user must reach the file
        except (OSError, KeyError):  # the start of the command reports an unknown user
            self.remove()
        else:
            launch["argv"] = [*interpreter_of(launch["script"]), path]

    def remove(self) -> None:
        if self._folder:
            shutil.rmtree(self._folder, ignore_errors=True)
            self._folder = ""


def _write(path: str, script: str, user: str) -> None:
    with open(path, "xb") as file:
        file.write(script.encode())
        os.fchmod(file.fileno(), _MODE)
        if user:
            entry = pwd.getpwuid(int(user)) if user.isdigit() else pwd.getpwnam(user)
            os.fchown(file.fileno(), entry.pw_uid, -1)


def program_for_script_in_memory(script: str) -> list[str]:
    """Put the script into memory, and return the command that runs it. Call this as the job's user, before the exec."""
    descriptor = fcntl.fcntl(linux.file_in_memory(script.encode()), fcntl.F_DUPFD, _DESCRIPTOR_MIN)
    os.fchmod(descriptor, _MODE)
    # Unlike /dev/fd, this path also works in children that have closed their descriptors.
    return [*interpreter_of(script), f"/proc/{os.readlink('/proc/self')}/fd/{descriptor}"]
