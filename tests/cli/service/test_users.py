"""`peercron service` gives its user a home, and keeps the list of `--job-users`."""

from __future__ import annotations

import subprocess

import pytest

from peercron.cli.service.users import HOME, PAM_FILE
from peercron.system.host.job_users import FILE, parse_names

CREATE = [f"install -d -m 0700 {HOME}", f"chown peercron:998 {HOME}"]
MOVE = f"usermod --home {HOME} peercron"


def answer(host, monkeypatch, start, output):
    """Let the calls that begin with `start` succeed, and print `output`."""
    attempt = host.attempt

    def answering(*command, user=""):
        is_meant = " ".join(command).startswith(start)
        return subprocess.CompletedProcess(command, 0, output, "") if is_meant else attempt(*command, user=user)

    monkeypatch.setattr(host, "attempt", answering)


def test_later_calls_keep_the_list_and_an_empty_value_removes_it(host):
    host.install("--peers", "a", "--job-users", "postgres, root", "--job-users", "ann,root")
    assert "nothing has changed" in host.install()
    assert host.attempt_service("upgrade").exit_code == host.attempt_service("uninstall").exit_code == 0
    assert PAM_FILE not in host.files()
    host.install("--dc", "fra")
    assert parse_names(host.read_text(FILE)) == ["postgres", "root", "ann"]
    assert [host.files()[path][0] for path in (FILE, PAM_FILE)] == [0o644, 0o644]
    host.install("--job-users", "")
    assert not {FILE, PAM_FILE} & host.files().keys()


def test_a_user_that_does_not_exist_yet_gets_a_warning(host):
    output = host.install("--peers", "a", "--job-users", "peercron,postgers")
    assert output.count("warning: --job-users") == output.count("there is no user postgers") == 1


@pytest.mark.parametrize("name", ["*", "-x", "ann:users", "#ann", "%sudo"])
def test_the_list_takes_only_names(host, name):
    assert "must be names of users" in host.refusal("--peers", "a", f"--job-users={name}")


def test_root_runs_no_code_that_the_user_of_the_service_can_change(host, monkeypatch):
    answer(host, monkeypatch, f"{host.python} -I -c import sys", f"{host.scripts}\n")
    answer(host, monkeypatch, "find", f"{host.scripts}/peercron\n")
    assert f"can change {host.scripts}/peercron" in host.refusal("--peers", "a", "--job-users", "ann")


@pytest.mark.parametrize("command", ["install", "upgrade"])
@pytest.mark.parametrize(
    ("home", "is_busy", "calls"),
    [
        (HOME, False, [*CREATE]),
        ("/home/peercron", False, [*CREATE, MOVE]),
        ("/home/peercron", True, [*CREATE, MOVE, f"ln -sT {HOME} /home/peercron"]),
        ("/nonexistent", True, [*CREATE, MOVE]),
        ("/etc/peercron", True, []),
    ],
)
def test_the_user_gets_a_home_unless_it_has_one(host, monkeypatch, command, home, is_busy, calls):
    host.install("--peers", "a")
    answer(host, monkeypatch, "getent passwd peercron", f"peercron:x:999:998::{home}:/usr/sbin/nologin\n")
    host.failing = {"usermod"} if is_busy else set()
    result = host.attempt_service(command)
    assert [call for call in host.changes() if not call.startswith("systemctl")] == calls
    assert (result.exit_code, "has no home" in result.output) == (0, home == "/nonexistent")


def test_the_users_that_a_new_list_drops_are_named(host):
    host.install("--peers", "a", "--job-users", "postgres,ann")
    output = host.install("--job-users", "ann,root")
    assert "jobs can no longer take postgres" in output
    assert "--job-users postgres,ann,root\n" in output
    assert "no longer" not in host.install("--job-users", "ann,0,bob") + host.install("--dc", "fra")
