"""The host on which the service is installed: its files, its users and its systemd."""

from __future__ import annotations

import os
import re
import socket
import subprocess
import sys
import sysconfig
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.errors import PeercronError
from peercron.system.host.atomic_files import atomic_file, sync_folder
from peercron.system.host.file_status import exists, is_dir
from peercron.system.net.address import is_bindable, is_local, split_address
from peercron.system.text.decoding import TextError, decode_text, with_newlines

#: The first version with LoadCredential=.
SYSTEMD_MIN: Final = 247
#: Stands in for the user of the units until that exists.
NOBODY: Final = 65534
CONNECT_S: Final = 2.0
#: A node may wait for its runs when it stops, and read a long log when it starts. systemd has its own limits for both.
COMMAND_S: Final = 3_600


class Host:
    """All paths are absolute, as the units name them. `root` is the folder in which they lie."""

    def __init__(self, root: Path = Path("/")) -> None:
        self.root = root
        #: Links are not resolved: a virtual environment is known by the path of its interpreter.
        self.python = sys.executable
        beside = Path(sys.executable).parent
        self.scripts = str(beside) if exists(beside / "peercron") else sysconfig.get_path("scripts")

    def path(self, name: str) -> Path:
        return self.root / name.lstrip("/")

    def read(self, name: str) -> bytes | None:
        """Return the content of a file, or None if there is none. Raises OSError."""
        try:
            return self.path(name).read_bytes()
        except FileNotFoundError:
            return None

    def read_text(self, name: str) -> str:
        """Return the text of a file, or "" if there is none. Raises OSError and PeercronError."""
        try:
            return with_newlines(decode_text(self.read(name) or b""))
        except TextError as error:
            raise PeercronError(f"{name}: {error}") from None

    def write(self, name: str, content: bytes, mode: int) -> None:
        """Replace a file, or the target of a link, and keep its owner. The umask has no effect."""
        path = self.path(name).resolve()
        self.make_folder(path.parent)
        with atomic_file(path, durable=True, shared_folder=True) as file:
            file.write(content)
            with suppress(FileNotFoundError):
                os.fchown(file.fileno(), path.stat().st_uid, path.stat().st_gid)
            os.fchmod(file.fileno(), mode)

    def link(self, name: str, target: str) -> None:
        path = self.path(name)
        self.make_folder(path.parent)
        temporary = path.with_name(f".{path.name}.new")
        temporary.unlink(missing_ok=True)
        temporary.symlink_to(target)
        temporary.replace(path)
        sync_folder(path.parent)

    def make_folder(self, path: Path) -> None:
        for folder in (*reversed(path.parents), path):
            if not exists(folder):
                folder.mkdir()
                folder.chmod(0o755)
                sync_folder(folder.parent)

    def attempt(self, *command: str, user: str = "") -> subprocess.CompletedProcess[str]:
        """Run a program, as root or as `user`. If it cannot start, its status is 127."""
        import pwd

        uid, gid, groups = None, None, None
        if user:
            try:
                uid, gid = pwd.getpwnam(user)[2:4]
                groups = os.getgrouplist(user, gid)
            except KeyError:
                uid, gid, groups = NOBODY, NOBODY, []
        environ = {"PATH": f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin", "LC_ALL": "C.UTF-8"}
        try:
            return subprocess.run(
                command,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                errors="replace",
                check=False,
                cwd="/",
                env=environ,
                timeout=COMMAND_S,
                user=uid,
                group=gid,
                extra_groups=groups,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            return subprocess.CompletedProcess(command, 127, "", str(error))

    def run(self, *command: str) -> str:
        """Run a program and return its output. Raises PeercronError if it fails."""
        done = self.attempt(*command)
        if done.returncode:
            raise PeercronError(f"`{' '.join(command)}` failed: {done.stderr.strip()}")
        return done.stdout

    def is_root(self) -> bool:
        return os.geteuid() == 0

    def has_systemd(self) -> bool:
        return is_dir(self.path("/run/systemd/system"))  # the test of sd_booted(3)

    def systemd_version(self) -> int | None:
        found = re.match(r"systemd (\d+)", self.attempt("systemctl", "--version").stdout)
        return int(found[1]) if found else None

    def is_local(self, name: str) -> bool:
        return is_local(name)

    def is_bindable(self, name: str) -> bool:
        return is_bindable(name)

    def may_use(self, path: str, test: str, *, user: str) -> bool:
        """Return whether `test -r`, `-w` or `-x` succeeds for the user. That of uutils would ignore its groups."""
        return self.attempt("sh", "-c", 'test "$0" "$1"', test, path, user=user).returncode == 0

    def create_folder(self, path: str, *, mode: str, owner: str) -> None:
        """Create a folder with its parents. `install --owner` of older uutils would leave it to root."""
        self.run("install", "-d", "-m", mode, path)
        self.run("chown", owner, path)

    def is_listening(self, address: str) -> bool:
        """Return whether a program accepts connections at HOST:PORT."""
        try:
            socket.create_connection(split_address(address), CONNECT_S).close()
        except OSError:
            return False
        return True

    def pause(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: TID251 - a command has no event loop

    def program(self) -> str:
        """Return the name under which sudo finds peercron. That of a package is the same for all its builds."""
        return "peercron" if exists(self.path("/usr/bin/peercron")) else f"{self.scripts}/peercron"

    def require_root(self) -> None:
        if not self.is_root():
            raise PeercronError(f"only root can change services; use: sudo {self.program()} service …")

    def require_systemd(self) -> None:
        remedy = "run `peercron node` or `peercron worker` under another supervisor"
        if not self.has_systemd():
            raise PeercronError(f"systemd does not run on this host; {remedy}")
        if (version := self.systemd_version()) is not None and version < SYSTEMD_MIN:
            raise PeercronError(f"systemd must be {SYSTEMD_MIN} or newer, not {version}; upgrade it, or {remedy}")

    def require_python(self, user: str) -> None:
        """Raise PeercronError unless `user` can run peercron as the units do."""
        done = self.attempt(self.python, "-I", "-c", "import peercron.cli.root", user=user)
        if done.returncode:
            reason = done.stderr.strip().rpartition("\n")[2]
            raise PeercronError(
                f"the user {user} cannot run peercron with {self.python}: {reason}\n"
                "install the deb or the rpm, or use a virtual environment like /opt/peercron; all users must be able "
                "to read it and its Python, so neither can be in /root or another private home"
            )


def this_host() -> Host:
    return Host()
