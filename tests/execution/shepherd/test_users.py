"""A failed run says when the service's user or its sandbox is the cause."""

from __future__ import annotations

import errno
import os
import pwd

import pytest

from peercron.execution.shepherd import users
from peercron.system.host import references


@pytest.mark.parametrize(
    ("output", "uid", "advice"),
    [
        ('sudo: The "no new privileges" flag is set', 999, "sudo cannot work in the sandbox"),
        ("touch: cannot touch '/home/shop/x': Read-only file system", 999, "the sandbox makes /home read-only"),
        ("OSError: [Errno 30] Read-only file system: '/etc/x'", 999, "the sandbox makes /etc read-only"),
        ("/usr/bin/touch: cannot touch '/mnt/etc/x': Read-only file system", 999, ""),
        ("touch: cannot touch '/etc/x': Read-only file system", 0, ""),  # root has no sandbox
    ],
)
def test_a_failure_names_the_sandbox_only_if_that_explains_it(monkeypatch, output, uid, advice):
    monkeypatch.setattr(users, "find_user", lambda _: pwd.struct_passwd(("peercron", "x", uid, 9, "", "/", "")))
    monkeypatch.setattr(users, "named_users", list)
    assert users.explain_sandbox(output).partition(";")[0] == advice


def test_an_unreadable_secret_names_the_user_that_reads_it(monkeypatch):
    def refuse(_):
        raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))

    monkeypatch.setattr(references, "_read", refuse)
    with pytest.raises(references.Unresolved, match="Permission denied; the node reads it"):
        references.read_bytes("env_file", "file", "/home/ann/.env", {})
