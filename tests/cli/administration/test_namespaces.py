"""peercron namespace, and tokens with scopes in one."""

import pytest


def test_each_option_replaces_only_its_own_list(shell):
    shell.ok("channel", "set", "chat", "command", "true")
    shell.ok("namespace", "set", "shop", "--workers", "web,etl", "--pool", "db", "--allow", "cn=devs=jobs+data")
    row = shell.json("namespace", "set", "shop", "--pool", "", "--channel", "chat")
    assert list(row.values()) == ["shop", ["web", "etl"], [], ["chat"], {"cn=devs": ["jobs", "data"]}]
    assert "cn=devs=jobs+data" in shell.ok("namespace", "list")
    assert [shell("namespace", "rm", "shop").exit_code for _ in range(2)] == [0, 3]


@pytest.mark.parametrize("option", ["--allow=devs", "--allow=devs=admin", "--allow==read", "--workers=a b"])
def test_a_wrong_option_changes_nothing(shell, option):
    assert shell("namespace", "set", "shop", option).exit_code == 2
    assert not shell.node.state.namespaces


def test_a_token_shows_its_scopes_in_namespaces(shell):
    admin = {"PEERCRON_TOKEN": shell.ok("token", "create", "ops", "--scope", "admin").strip()}
    shell.ok("token", "create", "on-call", "--scope", "run@shop", "--scope", "read", **admin)
    assert "read,run@shop" in shell.ok("token", "list", **admin)
    assert shell("token", "create", "boss", "--scope", "admin@shop", **admin).exit_code == 2


def test_a_team_is_told_why_a_command_does_not_work_for_it(shell):
    shell.ok("job", "add", "shop/load", "--shell", "true")
    admin = {"PEERCRON_TOKEN": shell.ok("token", "create", "ops", "--scope", "admin").strip()}
    team = {"PEERCRON_TOKEN": shell.ok("token", "create", "ci", "--scope", "jobs@shop", **admin).strip()}
    assert "peercron job export" in shell("job", "simulate", "--cluster", **team).stderr
    assert ["namespace" in shell("flow", "show", "shop/load", **each).stderr for each in (team, admin)] == [True, False]


def test_a_missing_pool_or_channel_is_stored_with_a_note(shell):
    shell.ok("pool", "set", "db", "1")
    pool, channel = shell("namespace", "set", "shop", "--pool", "db,bd", "--channel", "chat").stderr.splitlines()
    assert ("peercron pool set bd " in pool, "peercron channel set chat " in channel) == (True, True)
    assert shell.node.state.namespaces["shop"].pools == ("db", "bd")
