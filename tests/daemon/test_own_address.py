"""A node waits for its address, and moves only when it is sure of the new one."""

from __future__ import annotations

import json
from contextlib import closing

import pytest

from peercron.daemon import own_address
from peercron.daemon.own_address import next_address, wait_for_address
from peercron.errors import ConfigError
from peercron.node.data_dir.data_dir import DataDir, Identity
from peercron.system.config.address_finder import AddressFinder
from peercron.system.config.settings import settings_source


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(own_address, "CHECK_S", 0)
    monkeypatch.setattr(own_address, "MOVE_CHECK_S", 0)


def source(flags, **finder):
    return settings_source({"insecure": True, **flags}, {}, AddressFinder(**finder))


@pytest.mark.parametrize("flags", [{}, {"self": "10.0.0.2:7400"}])
async def test_a_node_waits_until_its_host_has_one_of_the_peers(monkeypatch, flags):
    reasons = []

    def is_local(host):
        return host == "10.0.0.2" and len(reasons) >= 3

    monkeypatch.setattr(own_address, "is_local", is_local)
    read = source({"peers": "10.0.0.1:7400,10.0.0.2:7400", **flags}, local=is_local)
    settings = await wait_for_address(read(), read, reasons.append)
    assert (settings.self_address, settings.http, settings.name) == ("10.0.0.2:7400", "10.0.0.2:8400", "10.0.0.2")
    assert len(reasons) == 3
    assert "--self" in reasons[0]


def test_a_wrong_setting_is_reported_without_a_wait():
    with pytest.raises(ConfigError) as raised:
        source({"peers": "a:7400", "profile": "x"}, local=lambda _: False)()
    assert [problem.path for problem in raised.value.problems] == ["--self", "--profile"]


@pytest.mark.parametrize(
    ("flags", "finder"),
    [
        ({"peers": "a:7400,b:7400"}, {"local": lambda _: True}),
        ({"join": "127.0.0.1:7400"}, {"towards": lambda _: ""}),
        ({"join": "a:7400,b:7400"}, {"towards": {"a:7400": "10.0.0.4:7400", "b:7400": "10.1.0.4:7400"}.get}),
    ],
)
def test_an_address_that_no_wait_can_bring_is_a_wrong_setting(flags, finder):
    with pytest.raises(ConfigError, match="--self"):
        source(flags, **finder)()


@pytest.mark.parametrize("flags", [{"join": "a:7400"}, {"peers": "app:7400", "expect": "3"}])
def test_a_name_that_does_not_resolve_yet_is_no_wrong_setting(flags):
    assert source(flags, towards=lambda _: "", own=lambda _: "")().missing_address is not None


def test_a_secret_from_a_pipe_is_read_once(tmp_path):
    (tmp_path / "secret").write_text("s" * 32)
    read = source({"peers": "a:7400", "secret_file": str(tmp_path / "secret")}, local=lambda _: False)
    read()
    (tmp_path / "secret").write_text("")
    assert read().secret == b"s" * 32


@pytest.mark.parametrize(
    ("cluster", "has_it", "towards_b", "found"),
    [
        ("c-1", True, "", "10.0.0.4:7400"),
        ("c-1", False, "10.0.0.5:7400", "10.0.0.5:7400"),
        ("c-1", False, "", ""),
        ("", True, "", ""),
    ],
)
def test_a_member_starts_although_the_host_of_its_join_is_gone(tmp_path, cluster, has_it, towards_b, found):
    (tmp_path / "identity.json").write_text(json.dumps({"address": "10.0.0.4:7400", "cluster": cluster}))
    flags = {"join": "a:7400,b:7400", "data_dir": str(tmp_path)}
    assert (
        source(flags, local=lambda _: has_it, towards={"a:7400": "", "b:7400": towards_b}.get)().self_address == found
    )


async def test_a_node_moves_to_an_address_that_lasts_while_it_has_a_leader(monkeypatch):
    old, brief, public, new = "10.0.0.4", "10.0.0.5", "203.0.113.4", "10.0.0.6"
    story, now = iter([old, brief, old, public, public, public, "", new, new]), [old]

    def host_addresses():
        now[0] = next(story)
        return frozenset(now)

    monkeypatch.setattr(own_address, "host_addresses", host_addresses)
    read = source({"join": "a:7400"}, towards=lambda _: now[0] and f"{now[0]}:7400")
    before = read()
    assert before.finds_address
    after = await next_address(before, read, has_leader=lambda: now[0] != public, known_at=lambda: f"{old}:7400")
    assert (after.self_address, after.http) == (f"{new}:7400", f"{new}:8400")
    assert (after.data_dir, after.name) == (before.data_dir, before.name)


async def test_without_a_leader_a_node_returns_to_where_the_members_look_for_it(monkeypatch):
    public, other, tunnel = "203.0.113.4", "203.0.113.5", "10.0.0.4"
    story, now = iter([public, other, other, other, tunnel, tunnel]), [public]

    def host_addresses():
        now[0] = next(story, "")
        assert now[0], "the node has not moved"
        return frozenset(now)

    monkeypatch.setattr(own_address, "host_addresses", host_addresses)
    read = source({"join": "a:7400"}, towards=lambda _: f"{now[0]}:7400")
    after = await next_address(read(), read, has_leader=lambda: False, known_at=lambda: f"{tunnel}:7400")
    assert after.self_address == f"{tunnel}:7400"


@pytest.mark.parametrize("flags", [{"peers": "a:7400"}, {"join": "b:7400", "self": "a:7400"}])
def test_an_address_that_the_user_has_chosen_stays(flags):
    assert not source(flags, local=lambda _: True)().finds_address


def test_a_node_that_has_moved_finds_its_default_folder_at_the_next_start(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, address in (("10.0.0.2", "10.0.0.2:7400"), ("10.0.0.3", "10.0.0.13:7400")):
        (folder := tmp_path / "peercron-data" / name).mkdir(parents=True)
        (folder / "identity.json").write_text(json.dumps({"address": address, "cluster": "c"}))
    for host, name in (("10.0.0.13", "10.0.0.3"), ("10.0.0.14", "10.0.0.14")):
        settings = source({"join": "a:7400"}, towards=lambda _, host=host: f"{host}:7400")()
        assert str(settings.data_dir) == f"peercron-data/{name}"


@pytest.mark.parametrize(
    ("written_on", "machine", "last", "name"),
    [
        ("one", "one", "10.0.0.3:7400", "10.0.0.3"),
        ("other", "one", "10.0.0.3:7400", "10.0.0.13"),  # hosts may share a working directory
        ("", "", "10.0.0.3:7400", "10.0.0.13"),
        ("one", "one", "10.0.0.3:7500", "10.0.0.13"),
        ("one", "one", "10.0.0.99:7400", "10.0.0.13"),  # another node, at an address that the host still has
    ],
)
def test_after_a_boot_with_a_new_address_a_node_takes_only_its_own_folder(
    tmp_path, monkeypatch, written_on, machine, last, name
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("peercron.system.host.locked_directory.machine_identity", lambda: written_on)
    monkeypatch.setattr("peercron.system.config.address_finder.machine_identity", lambda: machine)
    with closing(DataDir(tmp_path / "peercron-data/10.0.0.3")) as folder:
        folder.write(Identity("c", "m", "i", last, (), 1))
    read = source({"join": "a:7400"}, towards=lambda _: "10.0.0.13:7400", local=lambda host: host != "10.0.0.3")
    assert read().data_dir.name == name
