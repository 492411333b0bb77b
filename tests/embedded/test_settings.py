"""Each variable of a node, and each key of its file, is obeyed by an application or refused."""

from __future__ import annotations

from pathlib import Path

import pytest

import peercron
from peercron.client import application
from peercron.errors import ConfigError


@pytest.fixture(autouse=True)
def in_own_folder(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(application, "_current", None)


def with_files(folder: Path, *names: str) -> Path:
    for name in names or ("node.start", "node.json", "7400/identity.json"):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch()
    return folder


def folder_of(**arguments) -> Path:
    return peercron.Node(**{"enabled": True} | arguments)._application.folder


def test_the_argument_overrides_the_variable_and_that_the_default(monkeypatch, tmp_path):
    assert folder_of() == tmp_path / "peercron-data"
    monkeypatch.setenv("PEERCRON_DATA_DIR", "volume/")
    assert folder_of() == tmp_path / "volume"
    old = with_files(tmp_path / "peercron-data")
    assert (folder_of(data_dir="peercron-data"), folder_of(data_dir="other")) == (old, tmp_path / "other")


def test_only_an_applications_data_in_another_folder_is_in_the_way(monkeypatch, tmp_path):
    old = with_files(tmp_path / "peercron-data", "daemon/identity.json")
    monkeypatch.setenv("PEERCRON_DATA_DIR", str(tmp_path / "volume"))
    assert folder_of() == tmp_path / "volume"
    with_files(old)
    with pytest.raises(ConfigError, match="data is still in"):
        folder_of()
    (tmp_path / "volume").symlink_to(old)
    assert folder_of() == tmp_path / "volume"


def test_commands_stay_with_the_old_folder_until_the_new_one_has_data(monkeypatch, tmp_path):
    old, new = with_files(tmp_path / "peercron-data"), tmp_path / "volume"
    monkeypatch.setenv("PEERCRON_DATA_DIR", str(new))
    assert (application.find_application().folder, folder_of(enabled=False)) == (old, old)
    with_files(new)
    monkeypatch.setattr(application, "_current", None)
    assert (application.find_application().folder, folder_of(enabled=False)) == (new, new)
    with pytest.raises(ConfigError, match=r"both .* have data"):
        folder_of()


def test_the_directory_of_a_daemon_is_refused_and_is_no_application(monkeypatch, tmp_path):
    monkeypatch.setenv("PEERCRON_DATA_DIR", str(with_files(tmp_path / "daemon", "identity.json", "node.json")))
    with_files(tmp_path / "peercron-data")
    assert application.find_application() is None
    with pytest.raises(ConfigError, match="the data of a peercron daemon"):
        folder_of()


@pytest.mark.parametrize(("name", "value"), [("JOIN", "a"), ("ROLE", "learner"), ("DATADIR", "/data")])
def test_a_variable_that_cannot_be_obeyed_is_refused_in_a_process_that_attaches(monkeypatch, name, value):
    monkeypatch.setenv(f"PEERCRON_{name}", value)
    peercron.Node(enabled=False)
    with pytest.raises(ConfigError, match=f"^PEERCRON_{name}: "):
        peercron.Node(enabled=True)


@pytest.mark.parametrize(("key", "value"), [("data_dir", "data"), ("peers", "a,b"), ("expect", 3)])
def test_a_key_of_the_file_is_refused_unless_an_argument_overrides_it(tmp_path, key, value):
    (tmp_path / "node.toml").write_text(f"{key} = {value!r}")
    peercron.Node(options=["--config", "node.toml"], enabled=True, **{key: value})
    with pytest.raises(ConfigError, match=f"^node.toml: {key}: .* PEERCRON_{key.upper()}$"):
        peercron.Node(options=["--config=node.toml"], enabled=True)


@pytest.mark.parametrize(("role", "name"), [("voter", "LEAVE_ON_TERMINATE"), ("worker", "EPHEMERAL")])
def test_a_variable_keeps_a_replica_from_leaving(monkeypatch, role, name):
    arguments = {"role": role, "enabled": False} | ({"peers": "app", "expect": 3} if role == "voter" else {})
    assert peercron.Node(**arguments)._spec()["leaves"]
    monkeypatch.setenv(f"PEERCRON_{name}", "0")
    assert not peercron.Node(**arguments)._spec()["leaves"]
