"""Files that a job can read as any user while its attempt lasts, such as its copy of PEERCRON_CACERT."""

from __future__ import annotations

import os
import re
import shutil
import stat
from contextlib import suppress
from typing import Final

from peercron.execution.flow_result_files import script_prefix
from peercron.execution.guardian.protocol import Launch
from peercron.execution.temporary_folders import PARENTS, create_folder

# A file that a job can read as any user, while its attempt lasts.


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


# Gives a job of another user its own copy of PEERCRON_CACERT, if the node's file is not open to all users.

_VARIABLE: Final = "PEERCRON_CACERT"
#: A larger file is not copied. All public authorities together have a quarter of this.
AUTHORITIES_BYTES_MAX: Final = 1024 * 1024
#: Only these parts are copied, because the file may also have a key.
_CERTIFICATE: Final = rb"-----BEGIN [\w ]*CERTIFICATE-----[\w\s+/=]+-----END [\w ]*CERTIFICATE-----"


def read_authorities(launch: Launch) -> None:
    """Set the launch's `authorities` if its job needs a copy. Call this as the node's user."""
    path, is_mounted = launch["variables"].get(_VARIABLE), "container" in launch
    if not path or not (launch["user"] or is_mounted):
        return
    with suppress(OSError), open(path, "rb") as file:  # most jobs never need the file
        status = os.fstat(file.fileno())
        is_public = status.st_mode & stat.S_IROTH and (is_mounted or _is_reachable_for_all(path))
        if not is_public and status.st_size <= AUTHORITIES_BYTES_MAX:
            launch["authorities"] = "".join(f"{each.decode()}\n" for each in re.findall(_CERTIFICATE, file.read()))


def _is_reachable_for_all(path: str) -> bool:
    folder = os.path.dirname(path)
    return folder == path or (bool(os.stat(folder).st_mode & stat.S_IXOTH) and _is_reachable_for_all(folder))


def write_authorities(launch: Launch, records: str) -> AttemptFile | None:
    """Write the `authorities` of a launch to disk, and set its variable. If that fails, the launch loses them."""
    if "authorities" not in launch:
        return None
    file = AttemptFile(records, name="ca.pem", text=launch["authorities"], mode=0o444)
    if file.path:
        launch["variables"][_VARIABLE] = file.path
    else:
        del launch["authorities"]
    return file
