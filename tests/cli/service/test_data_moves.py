"""`service install --data-dir` never starts a service without its data, or from an old copy."""

from __future__ import annotations

import json

import pytest

from tests.cli.service.test_installed_node import SECRET, TOKEN

OLD, NEW = "/var/lib/peercron", "/srv/peercron-of-a-test"


def write_identity(host, folder, session=1, file="identity.json"):
    identity = {"cluster": "c-1", "incarnation": "x", "id": "w.1", "session": session}
    host.write(f"{folder}/{file}", json.dumps(identity).encode(), 0o600)


@pytest.fixture
def stopped(host):
    attempt = host.attempt

    def without_process(*command, user=""):
        done = attempt(*command, user=user)
        done.stdout = "0\n" if "--property=MainPID" in command else done.stdout
        return done

    return without_process


@pytest.mark.parametrize(("peers", "effect"), [("a", "found a new cluster"), ("a,b,c", "be refused by its cluster")])
def test_an_empty_folder_is_refused_until_the_data_is_put_aside(host, peers, effect):
    host.install("--peers", peers)
    write_identity(host, OLD)
    text = " ".join(host.refusal("--data-dir", NEW).split())
    assert (effect in text, f"sudo cp -aT {OLD} {NEW}" in text) == (True, True)
    assert "choose a folder outside" in host.refusal("--data-dir", f"{OLD}/a")
    host.path(OLD).rename(host.path(f"{OLD}.old"))
    host.install("--data-dir", NEW)


def test_removing_the_setting_is_a_move_too_and_repeating_it_is_none(host):
    host.install("--peers", "a", "--data-dir", NEW)
    write_identity(host, NEW)
    host.install("--data-dir", f"{NEW}/")
    assert f"sudo cp -aT {NEW} {OLD}" in host.refusal("--data-dir", "")


def test_only_a_copy_of_the_stopped_node_is_taken(host, stopped):
    host.install("--peers", "a")
    write_identity(host, OLD, session=2)
    write_identity(host, NEW, session=2)
    assert "is a copy from before" in host.refusal("--data-dir", NEW)
    host.attempt = stopped
    write_identity(host, NEW, session=1)
    assert "is a copy from before" in host.refusal("--data-dir", NEW)
    write_identity(host, NEW, session=2)
    assert "is now an old copy" in host.install("--data-dir", NEW)


def test_a_member_may_join_anew_with_an_empty_folder(host):
    host.install("--peers", "a,b,c", "--secret-file", "-", stdin=SECRET)
    write_identity(host, OLD)
    assert "no longer uses" in host.install("--peers", "", "--join", "b", "--self", "a", "--data-dir", NEW)


def test_a_worker_needs_its_data_or_a_new_token(host):
    host.install("--worker", "--addr", "b", "--token-file", "-", stdin=TOKEN)
    write_identity(host, f"{OLD}-worker", file="worker.json")
    assert "service install --worker --data-dir" in host.refusal("--data-dir", NEW)
    assert "no longer uses" in host.install("--data-dir", NEW, "--token-file", "-", stdin=TOKEN)


def test_a_folder_that_the_service_cannot_use_is_refused(host, tmp_path):
    (tmp_path / "link").symlink_to("/usr")
    assert "read-only" in host.refusal("--peers", "a", "--data-dir", tmp_path / "link" / "peercron-data")
    host.failing.add('sh -c test "$0" "$1" -x')
    assert "cannot enter /srv" in host.refusal("--peers", "a", "--data-dir", NEW)


def test_a_copy_whose_folders_belong_to_root_is_refused(host, tmp_path):
    """The `cp -a` of some releases of uutils keeps only the owners of files."""
    host.install("--peers", "a")
    new = tmp_path / "new"
    for folder in (
        new / "log",
        new / "lost+found",
        new / ".zfs",
        host.path(OLD) / "log",
        host.path(OLD) / "lost+found",
    ):
        folder.mkdir(parents=True)
    host.failing.update(f'sh -c test "$0" "$1" -w {new / name}' for name in ("lost+found", ".zfs", "log"))
    assert "sudo chown -R peercron:" in " ".join(host.refusal("--data-dir", new).split())
    host.failing.remove(f'sh -c test "$0" "$1" -w {new / "log"}')
    host.install("--data-dir", new)
