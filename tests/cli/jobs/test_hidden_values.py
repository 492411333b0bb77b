"""The password of an imported crontab, as the commands show it to a token that may not edit the job."""

import pytest


@pytest.fixture
def tokens(shell, tmp_path):
    (crontab := tmp_path / "crontab").write_text("PGPASSWORD=hunter2\n0 3 * * * pg_dump shop\n")
    shell.ok("crontab", "import", "--apply", "--tz", "UTC", "--yes", str(crontab))
    admin = {"PEERCRON_TOKEN": shell.ok("token", "create", "ops", "--scope", "admin").strip()}
    made = {scope: shell("token", "create", scope, "--scope", scope, **admin) for scope in ("metrics", "read", "jobs")}
    return {scope: {"PEERCRON_TOKEN": result.stdout.strip()} for scope, result in made.items()}


def test_only_an_editor_sees_the_password_and_none_of_the_tokens_saves_a_snapshot(shell, tokens, tmp_path):
    (key,) = shell.node.state.job_uids
    shown = {scope: shell("job", "show", key, **token) for scope, token in tokens.items()}
    assert "needs scope read" in shown["metrics"].stderr
    assert "PGPASSWORD=<hidden>" in shown["read"].stdout
    assert "PGPASSWORD=hunter2" in shown["jobs"].stdout
    for token in tokens.values():
        assert "needs scope admin" in shell("snapshot", "save", str(tmp_path / "saved"), **token).stderr


@pytest.mark.parametrize("output", ["table", "json"])
def test_the_export_of_a_reader_fails_and_can_be_simulated_but_not_applied(shell, tokens, tmp_path, output):
    exported = shell("job", "export", "-o", output, **tokens["read"])
    assert (exported.exit_code, "hunter2" in exported.stdout) == (1, False)
    assert "the export is incomplete" in exported.stderr
    (file := tmp_path / f"jobs.{'json' if output == 'json' else 'toml'}").write_text(exported.stdout)
    applied = shell("apply", "-f", str(file), **tokens["jobs"])
    assert (applied.exit_code, "env.PGPASSWORD" in applied.stderr) == (2, True)
    assert shell("job", "simulate", str(file)).exit_code == 0


def test_a_plan_tells_a_reader_that_the_password_differs(shell, tokens, tmp_path):
    exported = shell("job", "export", **tokens["jobs"])
    (file := tmp_path / "jobs.toml").write_text(exported.stdout)
    assert shell("plan", "-f", str(file), "--detailed-exitcode", **tokens["read"]).exit_code == exported.exit_code == 0
    file.write_text(exported.stdout.replace("hunter2", "another"))
    planned = shell("plan", "-f", str(file), "--detailed-exitcode", **tokens["read"])
    assert planned.exit_code == 10
    assert '    env.PGPASSWORD: "<hidden>" → "<hidden, changed>"\n' in planned.stdout
