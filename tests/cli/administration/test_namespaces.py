"""peercron namespace, and tokens with scopes in one."""

import pytest


def test_each_option_replaces_only_its_own_list(shell):
    shell.ok("channel", "set", "chat", "command", "true")
    shell.ok("namespace", "set", "shop", "--workers", "web,etl", "--pool", "db", "--allow", "cn=devs=jobs+data")
    row = shell.json("namespace", "set", "shop", "--pool", "", "--channel", "chat")
    assert row.pop("notes") == ["pools: the namespace loses db"]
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


def test_a_namespace_may_list_a_pool_before_it_exists(shell):
    shell.ok("namespace", "set", "shop", "--pool", "db,bd")
    assert shell.node.state.namespaces["shop"].pools == ("db", "bd")


@pytest.fixture
def admin(shell):
    token = shell.ok("token", "create", "ops", "--scope", "admin").strip()

    def run(line, **more):
        shell.clock.advance(1)
        return shell(*line.split(), PEERCRON_TOKEN=token, **more)

    return run


def test_the_first_settings_name_the_jobs_whose_runs_lose_rights(admin):
    admin("job add reports/daily --shell true")
    assert "the runs of reports/daily lose rights" in admin("namespace set reports --allow support=read").stderr
    assert admin("namespace set reports --allow support=run").stderr == ""


def test_a_list_that_loses_an_entry_names_it_also_in_a_file(admin):
    admin("namespace set shop --workers web --allow devs=jobs")
    admin("job add shop/load --shell true --workers web")
    file = '[[namespaces]]\nname = "shop"\nworkers = ["etl"]\nallow = {devs = ["read"]}\n'
    for result in (admin("plan -f -", stdin=file), admin("namespace set shop --workers etl --allow devs=read")):
        text = " ".join(result.output.split())
        assert "loses web; it stays in use by shop/load" in text
        assert "the people of devs lose jobs" in text


def test_a_move_between_teams_says_that_the_job_keeps_its_workers(admin):
    for line in ("namespace set shop --workers web", "job add shop/load --shell true --workers web"):
        admin(line)
    assert "the team of shop can read its secrets" in admin("job move shop/load billing/load").stderr


def test_rm_a_new_namespace_and_doctor_name_what_a_team_has_left(admin):
    admin("namespace set lab --workers lab-hosts")
    admin("token create lab-ci --scope jobs@lab")
    admin("token create lab-hosts --scope worker --group lab-hosts")
    admin("job add lab/test --shell true --workers lab-hosts")
    refusal = admin("namespace rm lab")
    assert refusal.exit_code != 0
    assert "tokens lab-ci, lab-hosts" in refusal.stderr
    admin("job rm lab/test --yes")
    for line in ("namespace rm lab", "doctor", "namespace set lab --workers lab-hosts", "doctor"):
        assert "lab-ci" in admin(line).output, line
    assert "removed: tokens lab-ci, lab-hosts" in admin("namespace rm lab --purge").stderr
    assert admin("namespace set lab --workers lab-hosts").stderr == ""
    admin("token create lab-ci --scope jobs@lab")
    assert "lab-ci" not in admin("doctor").output


def test_the_audit_log_shows_the_namespace_of_an_application(admin):
    admin("token create app --scope worker --group web --namespace shop")
    assert "namespace=shop" in admin("events --kind audit --name app").stdout


def test_a_team_without_workers_is_not_told_that_the_cluster_has_none(admin, shell):
    admin("namespace set shop --workers web")
    token = admin("token create ci --scope jobs@shop").stdout.strip()
    assert "namespace shop has no workers" in shell("worker", "list", PEERCRON_TOKEN=token).output
