"""The keeper takes only the users of a list that root alone can change. tests/deploy has it under systemd."""

from __future__ import annotations

import os
import pwd
import socket
from pathlib import Path

import pytest

from peercron.execution.job_users import main
from peercron.execution.shepherd.launch_errors import LaunchError

ANN = pwd.struct_passwd(("ann", "x", 1000, 1000, "", "/home/ann", "/bin/bash"))


@pytest.fixture
def owners(monkeypatch: pytest.MonkeyPatch) -> dict[str, int]:
    """Return the owners of files by name. All others seem to belong to root."""
    found: dict[str, int] = {}
    lstat = os.lstat

    def with_owner(path, **more):
        status = lstat(path, **more)
        return os.stat_result((*status[:4], found.get(Path(path).name, 0), *status[5:]))

    monkeypatch.setattr(os, "lstat", with_owner)
    return found


@pytest.fixture
def listed(tmp_path: Path, owners) -> Path:
    path = tmp_path / "etc" / "job-users"
    path.parent.mkdir(mode=0o755)
    path.write_text("# nobody\nroot\n")
    path.chmod(0o644)
    return path


@pytest.mark.parametrize("name", ["root", "0"])
def test_a_named_user_is_taken_by_name_and_by_number(listed, name):
    assert main.allowed_user(name, str(listed)).pw_uid == 0


def test_other_users_are_refused_with_the_command_that_allows_them(listed):
    with pytest.raises(LaunchError, match=r"service install --job-users root,nobody$"):
        main.allowed_user("nobody", str(listed))
    listed.unlink()
    with pytest.raises(LaunchError, match="does not allow it"):
        main.allowed_user("root", str(listed))


@pytest.mark.parametrize("flaw", ["file", "folder", "owner of file", "owner of folder", "link"])
def test_a_list_that_others_can_change_allows_nobody(listed, owners, flaw):
    path = listed.parent if "folder" in flaw else listed
    if flaw == "link":
        listed.symlink_to(listed.rename(listed.with_name("other")))
    elif "owner" in flaw:
        owners[path.name] = 999
    else:
        path.chmod(0o775)
    with pytest.raises(LaunchError, match=f"only root may be able to change {path};"):
        main.allowed_user("root", str(listed))


def test_root_writes_only_to_pipes(tmp_path):
    own, other = socket.socketpair()
    with own, other, (tmp_path / "file").open("wb") as file:
        socket.send_fds(other, [b"!"], [file.fileno()] * 5)
        with pytest.raises(LaunchError, match="must go to pipes"):
            main._receive_descriptors(own)


def test_pam_overrides_the_node_but_only_adds_to_the_path():
    of_pam = {"LANG": "de_DE", "PATH": "$PATH:/snap/bin:/bin", "HOME": "/tmp", "SHELL": "/bin/zsh"}
    assert main.environment_of(ANN, {"LANG": "C", "TZ": "UTC", "PATH": "/usr/bin:/bin"}, of_pam) == {
        "PATH": "/usr/bin:/bin:/snap/bin",
        "LANG": "de_DE",
        "TZ": "UTC",
        "HOME": "/home/ann",
        "SHELL": "/bin/sh",
        "USER": "ann",
        "LOGNAME": "ann",
    }
