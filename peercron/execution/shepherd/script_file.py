"""The file from which an interpreter reads the script of an attempt.

The node executes the interpreter, never the file, so a mount with `noexec` does no harm. The file has a real path if
possible, because some interpreters, such as Node.js, resolve that path. If no folder takes it, it is in memory.
"""

from __future__ import annotations

import fcntl
import os
import re
import resource
from binascii import crc32
from typing import Final

from peercron.execution.guardian.protocol import Launch
from peercron.execution.shepherd.attempt_file import AttemptFile
from peercron.execution.shepherd.script_folders import SCRIPT_MODE, ScriptFolder
from peercron.system import linux
from peercron.system.shell.scripts import interpreter_of

#: A script in memory has at least this descriptor. Scripts redirect the low ones, and shells take those after 9.
_DESCRIPTOR_MIN: Final = 100
#: The highest descriptor number for a script in memory. The kernel's descriptor table takes 8 bytes for each number up
#: to the highest one in use, in each process of the script.
_DESCRIPTOR_MAX: Final = 16_383
#: Ruby runs this line first, wherever it stands in a program.
_RUBY_SYNC: Final = "BEGIN { $stdout.sync = true }\n"


def write_script(launch: Launch, records: str) -> ScriptFolder | None:
    """Write the script of a launch to disk, if it has one, and set its `argv`. If that fails, `argv` stays empty.

    The script is alone in its folder, because Python imports modules from there.
    """
    if "script" not in launch:
        return None
    job, name = launch.get("attempt", {}).get("job_key", ""), launch.get("script_name", "script")
    folder = ScriptFolder(records, job=job, name=name, text=launch["script"], owner=launch["user"])
    if folder.script_path:
        launch["argv"] = [*_unbuffered_interpreter(launch["script"]), folder.script_path]
    return folder


def write_ruby_preamble(launch: Launch, records: str) -> AttemptFile | None:
    """Let a script that `write_script` has written print at once, if it is for Ruby, which has no option for that."""
    argv = launch["argv"]
    if "script" not in launch or not argv or _language(argv[0]) != "ruby":
        return None
    file = AttemptFile(records, name="sync.rb", text=_RUBY_SYNC, mode=0o444)
    if file.path:
        argv.insert(1, f"-r{file.path}")
    return file


def _language(program: str) -> str:
    return os.path.basename(program).rstrip("0123456789.")


def script_variables(launch: Launch) -> dict[str, str]:
    """Return the variables that make Python print each line at once, as in a terminal. The job can override them."""
    return {"PYTHONUNBUFFERED": "1"} if "script" in launch else {}


def _unbuffered_interpreter(script: str) -> list[str]:
    """Return the interpreter, with an option to print at once if no variable does that."""
    program, *arguments = interpreter_of(script)
    name = _language(program)
    if name == "perl":
        return [program, "-M5;$|=1", *arguments]  # Perl reads this as `use 5; $|=1;`
    ignores_variables = name == "python" and any(re.match(r"-[a-zA-Z]*[EI]", each) for each in arguments)
    return [program, "-u", *arguments] if ignores_variables else [program, *arguments]


def program_for_script_in_memory(script: str, *, name: str) -> list[str]:
    """Put the script into memory, and return the command that runs it. Call this as the job's user, before the exec.

    The script's path ends with the descriptor's number. That number is a hash of `name`, because scripts often name
    their lock after `basename "$0"`. `sh -c '. PATH' NAME` would give the real name, but a script that runs only if it
    is not sourced would do nothing.
    """
    if _language(interpreter_of(script)[0]) == "ruby" and "\n__END__" not in script:  # data follow that mark
        script += f"\n{_RUBY_SYNC}"
    digest, (soft, hard) = crc32(name.encode()), resource.getrlimit(resource.RLIMIT_NOFILE)
    number = _DESCRIPTOR_MIN + digest % max(1, min(hard - 1, _DESCRIPTOR_MAX) - _DESCRIPTOR_MIN)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, _DESCRIPTOR_MAX + 1)), hard))
    descriptor = fcntl.fcntl(linux.file_in_memory(script.encode(), str(digest)), fcntl.F_DUPFD, number)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    os.fchmod(descriptor, SCRIPT_MODE)
    # Unlike /dev/fd, this path also works in children that have closed their descriptors.
    return [*_unbuffered_interpreter(script), f"/proc/{os.readlink('/proc/self')}/fd/{descriptor}"]
