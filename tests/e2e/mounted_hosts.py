"""Hosts on one machine, each with its own /etc, /tmp, /run, /home, name, processes and mailbox. They need root."""

from __future__ import annotations

import email.policy
import shlex
import shutil
import stat
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from email.message import EmailMessage
from pathlib import Path

USER, USER_ID = "ann", 47_110
#: The folders in which commands leave files.
DISK = ("tmp", "run", "home")
_SENDMAIL = '#!/bin/sh\nmail=$(mktemp /var/mail/.XXXXXX) && cat > "$mail" && mv "$mail" "/var/mail/${mail##*.}"\n'


@dataclass(frozen=True)
class MountedHost:
    folder: Path
    name: str
    #: Folders of this machine that the host sees too, even if they are in one of its own folders.
    shared: Sequence[Path]

    def create(self, zone: str, files: Mapping[str, str], programs: Mapping[str, str]) -> None:
        """Create the folders. The texts in `files` are appended to the files of these paths in /etc."""
        etc = self.folder / "etc"
        shutil.copytree("/etc", etc, symlinks=True, ignore=shutil.ignore_patterns("cron.d", "*shadow*", "peercron"))
        for name in (
            "etc/cron.d",
            "usr/bin",
            "usr/sbin",
            "usr/lib/locale",
            "spool/crontabs",
            "mail",
            "tmp",
            "run/lock",
        ):
            (self.folder / name).mkdir(parents=True)
        for name in ("mail", "tmp", "run/lock"):
            (self.folder / name).chmod(0o1777)
        (self.folder / "home" / USER).mkdir(parents=True)
        shutil.chown(self.folder / "home" / USER, USER_ID, USER_ID)
        for name in ("crontab", "environment", "default/locale", "localtime", "timezone"):
            (etc / name).unlink(missing_ok=True)
        (etc / "localtime").symlink_to(f"/usr/share/zoneinfo/{zone}")
        accounts = {
            "passwd": f"{USER}:x:{USER_ID}:{USER_ID}::/home/{USER}:/bin/bash\n",
            "group": f"{USER}:x:{USER_ID}:\n",
            "shadow": f"root:*:::::::\n{USER}:*:::::::\n",
        }
        for name, text in (accounts | dict(files)).items():
            with (etc / name).open("a") as file:
                file.write(text)
        for name, text in {"../sbin/sendmail": _SENDMAIL, **programs}.items():
            (self.folder / "usr/bin" / name).write_text(text)
            (self.folder / "usr/bin" / name).chmod(0o755)

    def command(self, script: str) -> list[str]:
        """Return the command that runs a script on the host. If its process is killed, all that it has started dies."""
        own = shlex.quote(str(self.folder))
        steps = [f"hostname {self.name}", f"mount -t overlay none -o lowerdir={own}/usr:/usr /usr"]
        for path in dict.fromkeys((*self.shared, Path(sys.prefix), Path(sys.base_prefix))):
            if path.parts[1] in DISK:
                quoted = shlex.quote(str(path))
                steps += [f"mkdir -p {own}{quoted}", f"mount --bind {quoted} {own}{quoted}"]
        places = {"etc": "/etc", "spool": "/var/spool/cron", "mail": "/var/mail"} | {name: f"/{name}" for name in DISK}
        steps += [f"cd {own}", *(f"mount -c --rbind {name} {place}" for name, place in places.items()), "cd /", script]
        namespaces = ["unshare", "--mount", "--uts", "--pid", "--mount-proc", "--fork", "--kill-child"]
        return [*namespaces, "sh", "-ec", "\n".join(steps), "sh"]

    def paths(self) -> list[Path]:
        return [path for name in DISK for path in (self.folder / name).rglob("*")]

    def file(self, path: Path) -> tuple[bytes, str, int, int]:
        """Return the content, mode, owner and group of one of `paths`."""
        status = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(status.st_mode) else b""
        return content, stat.filemode(status.st_mode), status.st_uid, status.st_gid

    def mails(self) -> list[EmailMessage]:
        files = (self.folder / "mail").glob("[!.]*")
        return [email.message_from_bytes(file.read_bytes(), policy=email.policy.default) for file in files]
