"""The settings that the node of an application chooses for itself."""

from __future__ import annotations

import asyncio

import pytest

from peercron.cli.host_node import read_options
from peercron.daemon.signals import Signals
from peercron.embedded.host_node.placement import command_line, own_flags
from peercron.embedded.host_node.run import HostNode
from peercron.errors import ConfigError
from tests.client.launcher.test_node_process import spec

FIRST, SECOND = "127.0.0.41:7400", "127.0.0.42:7400"


async def settings_of(folder, *options):
    node = HostNode(folder, spec([FIRST, SECOND], options), Signals.unset(), read_options)
    await node._find_addresses()
    node._directory = folder / "node"
    return await asyncio.to_thread(node._choose_settings)


async def test_another_address_for_the_only_node_of_one_host_is_refused_with_the_reason(tmp_path):
    with pytest.raises(ConfigError, match=f"only loopback addresses.*one node.*make {SECOND} the first of peers"):
        await settings_of(tmp_path, "--self", SECOND)


@pytest.mark.parametrize("options", [[FIRST], [SECOND, "--peers", SECOND]])
async def test_an_address_that_the_node_can_start_with_is_taken(tmp_path, options):
    assert (await settings_of(tmp_path, "--self", *options)).self_address == options[0]


async def test_a_node_with_data_may_move_to_another_address(tmp_path):
    (tmp_path / "node").mkdir()
    (tmp_path / "node/identity.json").write_text(f'{{"member": "m", "address": "{FIRST}", "cluster": "c"}}')
    assert (await settings_of(tmp_path, "--self", SECOND)).self_address == SECOND


@pytest.mark.parametrize("members_here", [[], [SECOND]])
@pytest.mark.parametrize("more", [{}, {"expect": 3}, {"is_one_host": False, "leaves": True}])
def test_the_node_reads_its_own_flags_as_the_command_line_does(tmp_path, more, members_here):
    words = command_line(spec([FIRST, SECOND], ()) | more, FIRST, tmp_path / "--odd", members_here)
    assert own_flags(words) == {key: value for key, value in read_options(words).items() if value not in (None, ())}


async def test_variables_and_the_file_override_the_defaults_of_an_application(tmp_path, monkeypatch):
    usual = await settings_of(tmp_path)
    assert (usual.log_level, usual.stop_wait_ms, usual.remove_dead_after_ms) == ("warning", 1_000, 300_000)
    assert usual.rejoin
    (tmp_path / "node.toml").write_text('log_level = "info"\nstop_wait = "9s"\nremove_dead_after = "1h"')
    for name, value in {"CONFIG": tmp_path / "node.toml", "REJOIN": 0, "NAME": "web", "SELF": FIRST}.items():
        monkeypatch.setenv(f"PEERCRON_{name}", str(value))
    own = await settings_of(tmp_path)
    assert (own.log_level, own.stop_wait_ms, own.remove_dead_after_ms) == ("info", 9_000, 3_600_000)
    assert (own.rejoin, own.name, own.origins["self"]) == (False, "web", "environment PEERCRON_SELF")


@pytest.mark.parametrize("protection", [{}, {"SECRET": "s" * 64}, {"INSECURE": "1"}])
@pytest.mark.parametrize(("key", "address"), [("http", "0.0.0.0:8400"), ("http", "[::]"), ("self", "192.0.2.1:7400")])
async def test_a_variable_of_a_daemon_opens_no_port(tmp_path, monkeypatch, protection, key, address):
    for name, value in (protection | {key.upper(): address}).items():
        monkeypatch.setenv(f"PEERCRON_{name}", value)
    with pytest.raises(ConfigError, match=f"PEERCRON_{key.upper()}: would open.*give --{key} in options"):
        await settings_of(tmp_path)
    assert (await settings_of(tmp_path, f"--{key}", FIRST)).self_address == FIRST
