"""The copy of an attempt's script: the file from which its interpreter reads it, and its folder."""

from __future__ import annotations

import fcntl
import os
import pwd
import re
import resource
import stat
from binascii import crc32
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from hashlib import blake2b
from typing import Final

from peercron.execution.guardian.protocol import Launch
from peercron.execution.shepherd.attempt_files import AttemptFile
from peercron.execution.temporary_folders import create_folder, find_folders
from peercron.system import linux
from peercron.system.shell.redirections import with_bash
from peercron.system.shell.scripts import FOLDER_IN_MEMORY, interpreter_of

# The file from which an interpreter reads the script of an attempt.
#
# The node executes the interpreter, never the file, so a mount with `noexec` does no harm. The file has a real path if
# possible, because some interpreters, such as Node.js, resolve that path. If no folder takes it, it is in memory.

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
    program, *arguments = with_bash(interpreter_of(script), script)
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


# The folder in which an attempt has the copy of its script. It stays if the script has written anything into it.
#
#     /var/tmp/peercron-run-GUARDIAN-JOB-RANDOM/bin/backup.sh
#
# The copy lies one level down, so that `../logs` and `../.env` are no paths that all users share. A kept folder has the
# sticky bit: unlike a file, that mark needs no room on the disk. The folder belongs to the job's user, who can put
# links into it, so this module follows none.

#: The first one that can be written is taken. /var/tmp is on a disk, and outlasts a reboot.
PARENTS: Final = ("/var/tmp", "/tmp", FOLDER_IN_MEMORY)  # noqa: S108 - the folders in them have random names
#: Only the job's user may read the script.
SCRIPT_MODE: Final = 0o500
#: `system.text.error_lines` knows these parts of the path.
_PREFIX: Final = "peercron-run-"
_INNER: Final = "bin"
_KEPT_MODE: Final = stat.S_ISVTX | 0o700


class ScriptFolder:
    """Writes a script into a new folder. `script_path` is empty if that fails, as on a full disk."""

    def __init__(self, records: str, *, job: str, name: str, text: str, owner: str) -> None:
        self.script_path = self._path = ""
        prefix = f"{_PREFIX}{_digest(records)}-{_digest(job)}-"
        name = os.fsdecode(os.path.basename(name).encode())
        with suppress(OSError, KeyError):  # the start of the command reports an unknown user
            self._path = create_folder(
                PARENTS, prefix, lambda folder: _write(folder, name=name, text=text, owner=owner)
            )
            self.script_path = os.path.join(self._path, _INNER, name)

    def close(self, *, is_in_use: bool = False) -> None:
        """Remove the script, and its folder if that is empty then. `is_in_use`: processes of the job go on."""
        if not self.script_path:
            return
        if is_in_use or not _remove(self._path, os.path.basename(self.script_path)):
            _keep(self._path, is_in_use=is_in_use)


def settle_left_folders(records: str) -> None:
    """Remove the folders of a guardian's attempts whose shepherd was killed, if they have nothing but the script."""
    for path, status in find_folders(PARENTS, f"{_PREFIX}{_digest(records)}-"):
        if not status.st_mode & stat.S_ISVTX and not _remove(path, _lone_script(path)):
            _keep(path, is_in_use=False)


def _write(folder: str, *, name: str, text: str, owner: str) -> None:
    inner, path = os.path.join(folder, _INNER), os.path.join(folder, _INNER, name)
    os.mkdir(inner)
    with open(path, "xb") as file:
        file.write(text.encode())
    user = (pwd.getpwuid(int(owner)) if owner.isdigit() else pwd.getpwnam(owner)) if owner else None
    # Grant access to the outer folder last. Other users may traverse both folders, because a script may call `su`.
    for each, mode in ((path, SCRIPT_MODE), (inner, 0o711), (folder, 0o711)):
        os.chmod(each, mode)
        if user is not None:
            os.chown(each, user.pw_uid, -1)


def _lone_script(path: str) -> str:
    """Return the name of the script in a folder, or "" if another file could be mistaken for it."""
    with suppress(OSError), _opened(path) as outer, _opened(_INNER, outer) as inner:
        names = os.listdir(inner)
        if len(names) == 1 and os.lstat(names[0], dir_fd=inner).st_mode == stat.S_IFREG | SCRIPT_MODE:
            return names[0]
    return ""


def _remove(path: str, script: str) -> bool:
    """Remove the script, and the folders that are empty then. Returns whether all is gone."""
    with suppress(OSError), _opened(path) as outer:
        with suppress(FileNotFoundError):
            with _opened(_INNER, outer) as inner, suppress(FileNotFoundError):
                os.unlink(script, dir_fd=inner)
            os.rmdir(_INNER, dir_fd=outer)
        os.rmdir(path)
        return True
    return False


def _keep(path: str, *, is_in_use: bool) -> None:
    """Mark a folder as kept. Other users lose their access, unless one of them may still run the script."""
    with suppress(OSError), _opened(path) as folder:
        os.fchmod(folder, _KEPT_MODE | 0o011 * is_in_use)


@contextmanager
def _opened(path: str, parent: int | None = None) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _digest(text: str) -> str:
    return blake2b(text.encode(errors="surrogatepass"), digest_size=5).hexdigest()
