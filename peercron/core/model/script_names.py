"""The file name under which the script of a job runs."""

from __future__ import annotations

import re
from typing import Final

from peercron.core.model.task_kinds import CommandTask, Task
from peercron.core.row_copies import replace

#: The longest name that the file systems of Linux take.
SCRIPT_NAME_BYTES_MAX: Final = 255


def is_valid_script_name(name: str) -> bool:
    """Return whether the name is that of a file, without a folder or a control character."""
    is_plain = re.search(r"[/\x00-\x1f\x7f-\x9f\ud800-\udfff]", name) is None
    return is_plain and name not in ("", ".", "..") and len(name.encode()) <= SCRIPT_NAME_BYTES_MAX


def name_of_copy(script_name: str, job_key: str) -> str:
    """Return the name of a script's copy: its own, or else that of its job."""
    if is_valid_script_name(script_name):
        return script_name
    name = job_key.rpartition("/")[2].encode()[:SCRIPT_NAME_BYTES_MAX].decode(errors="ignore")
    # With these endings, Node.js and Python would not read the file as source code.
    return re.sub(r"\.(json|node|pyc)$", r"_\1", name) if is_valid_script_name(name) else "script"


def without_script_name(task: Task) -> Task:
    """Return the task as release 0.5.0 can read it."""
    return replace(task, script_name="") if isinstance(task, CommandTask) and task.script_name else task
