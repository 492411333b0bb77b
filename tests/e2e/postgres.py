"""Starts a temporary PostgreSQL server behind a Unix socket, as an unprivileged user."""

from __future__ import annotations

import os
import pwd
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.e2e.processes import wait_for

STOP_S = 20.0
INITDB = ("-U", "peercron", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
SMALL = ("fsync=off", "max_connections=20")


@dataclass(frozen=True, slots=True)
class Database:
    """A running PostgreSQL server. `psql` is the path of its client, and `folder` contains the server's socket."""

    psql: str
    folder: Path

    def run(self, script: str) -> subprocess.CompletedProcess[str]:
        """Run a script with psql. It stops at the first error."""
        command = [self.psql, "-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-v", "VERBOSITY=verbose"]
        more = ["-h", str(self.folder), "-U", "peercron", "-d", "postgres", "-f", "-"]
        return subprocess.run([*command, *more], input=script, capture_output=True, text=True, timeout=30, check=False)

    def rows(self, query: str) -> list[str]:
        result = self.run(query)
        assert result.returncode == 0, result.stderr
        return result.stdout.split()


def binary(name: str) -> str | None:
    """Return the path of a PostgreSQL program, or None. Debian installs these programs outside PATH."""
    return shutil.which(name) or next((str(p) for p in sorted(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"))), None)


def missing() -> str:
    """Return why no server can be started here, or an empty string."""
    absent = [name for name in ("initdb", "postgres", "psql") if binary(name) is None]
    return f"the Debian package postgresql is not installed: no {', '.join(absent)}" if absent else ""


@contextmanager
def database(settings: Sequence[str] = SMALL) -> Iterator[Database]:
    """Run a server with these settings, each like "name=value". All others have their defaults."""
    # Not in pytest's temporary folder: the server's user cannot read it.
    folder = Path(tempfile.mkdtemp(prefix="peercron-pg-", dir="/tmp"))
    user = _unprivileged_user(folder)
    try:
        _run(binary("initdb"), "-D", str(folder / "data"), *INITDB, **user)
        command = [binary("postgres"), "-D", str(folder / "data"), "-k", str(folder), "-c", "listen_addresses="]
        with (folder / "log").open("wb") as log:
            server = subprocess.Popen(
                [*command, *(part for setting in settings for part in ("-c", setting))],  # type: ignore[list-item]
                stdout=log, stderr=log, stdin=subprocess.DEVNULL, cwd=folder, **user,
            )  # fmt: skip
        try:
            found = Database(binary("psql") or "", folder)
            wait_for(lambda: found.run("SELECT 1").returncode == 0, "PostgreSQL")
            yield found
        finally:
            server.terminate()
            server.wait(STOP_S)
    finally:
        shutil.rmtree(folder)


def _unprivileged_user(folder: Path) -> dict[str, Any]:
    """Return the subprocess arguments that set the user of the server.

    PostgreSQL refuses to run as root. If this process runs as root, another user runs the server and gets the folder.
    """
    if os.geteuid() != 0:
        return {}
    user = next(each for each in map(_user, ("postgres", "nobody")) if each is not None)
    os.chown(folder, user.pw_uid, user.pw_gid)
    return {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": ()}


def _user(name: str) -> pwd.struct_passwd | None:
    try:
        return pwd.getpwnam(name)
    except KeyError:
        return None


def _run(*command: Any, **options: Any) -> None:
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, cwd="/", **options)
    assert result.returncode == 0, result.stdout + result.stderr
