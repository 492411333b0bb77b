"""The file from which an interpreter reads the script of an attempt.

The node executes the interpreter, never the file, so a mount with `noexec` does no harm. The file has a real path if
possible, because some interpreters, such as Node.js, resolve that path. On a full or read-only disk it is in memory.
"""

from __future__ import annotations

import fcntl
import os
from typing import Final

from peercron.execution.guardian.protocol import Launch
from peercron.execution.shepherd.attempt_file import AttemptFile
from peercron.system import linux
from peercron.system.shell.scripts import interpreter_of

#: Only the job's user may read the script. `core.error_lines` knows its paths.
_MODE: Final = 0o500
#: A script in memory has at least this descriptor. Scripts redirect the low ones, and shells take those after 9.
_DESCRIPTOR_MIN: Final = 100


def write_script(launch: Launch, records: str) -> AttemptFile | None:
    """Write the script of a launch to disk, if it has one, and set its `argv`. If that fails, `argv` stays empty.

    The script is alone in its folder, because Python imports modules from there.
    """
    if "script" not in launch:
        return None
    file = AttemptFile(records, name="script", text=launch["script"], mode=_MODE, owner=launch["user"])
    if file.path:
        launch["argv"] = [*interpreter_of(launch["script"]), file.path]
    return file


def program_for_script_in_memory(script: str) -> list[str]:
    """Put the script into memory, and return the command that runs it. Call this as the job's user, before the exec."""
    descriptor = fcntl.fcntl(linux.file_in_memory(script.encode()), fcntl.F_DUPFD, _DESCRIPTOR_MIN)
    os.fchmod(descriptor, _MODE)
    # Unlike /dev/fd, this path also works in children that have closed their descriptors.
    return [*interpreter_of(script), f"/proc/{os.readlink('/proc/self')}/fd/{descriptor}"]
