"""Scripts on the command line: job add --script, plan, export and revisions."""

from __future__ import annotations

from pathlib import Path

from peercron.alerts.cron_subject import cron_subject
from peercron.core.model.task_kinds import CommandTask
from tests.cli.conftest import Shell

SCRIPT = "#!/usr/bin/env python3\n" + "".join(f"print({n})\n" for n in range(9))


def test_add_stores_the_text_of_a_script(shell: Shell, tmp_path: Path) -> None:
    path = tmp_path / "a.py"
    path.write_bytes(SCRIPT.replace("\n", "\r\n").encode("utf-8-sig"))
    shell.ok("job", "add", "a", "--script", str(path))
    assert shell.json("job", "show", "a")["script"] == SCRIPT
    assert f"script = '''\n{SCRIPT}'''\n" in shell.ok("job", "export")
    assert "script" in shell.ok("job", "list", "-o", "wide").split()
    path.write_bytes("# Grüße".encode("latin-1"))
    for given, cause in ((path, "line 1: byte 0xfc is not UTF-8"), (tmp_path / "none", "No such file")):
        result = shell("job", "add", "b", "--script", str(given))
        assert (result.exit_code, cause in result.stderr) == (2, True)
    assert len(shell.node.state.jobs) == 1


def test_plan_and_revisions_show_the_changed_lines_and_a_rollback_restores_them(shell: Shell, tmp_path: Path) -> None:
    path = tmp_path / "jobs.toml"
    path.write_text('[[jobs]]\nname = "a"\nscript_file = "a.py"\n')
    (tmp_path / "a.py").write_text(SCRIPT)
    shell.ok("apply", "-f", str(path))
    (tmp_path / "a.py").write_text(SCRIPT.replace("print(5)", "\tprint('\x1b[2J')"))
    lines = ["  print(3)", "  print(4)", "- print(5)", "+         print('\\x1b[2J')", "  print(6)", "  print(7)"]
    planned = shell("plan", "-f", str(path)).stdout.splitlines()
    assert planned[1:8] == ["    script:", *(f"      {line}" for line in lines)]
    shell.ok("apply", "-f", str(path))
    diff = shell.ok("job", "revisions", "a", "2")
    assert "\n".join(lines) in diff
    assert "print(0)" not in diff
    shell.ok("job", "rollback", "a", "1", "--yes")
    assert shell.json("job", "show", "a")["script"] == SCRIPT


def test_a_first_line_in_shell_is_refused(shell: Shell) -> None:
    refused = shell("job", "add", "a", "--shell", "\n#!/bin/bash\ndate")
    assert (refused.exit_code, "must not have a #! line" in refused.stderr) == (2, True)
    assert "#!" not in shell.ok("job", "add", "b", "--shell", "echo '#!'")


def test_the_subject_of_a_mail_describes_the_script() -> None:
    assert cron_subject(CommandTask(script=SCRIPT, user="www"), "n1") == "Cron <www@n1> script of 10 lines for python3"


def job_file(folder: Path, script: str = SCRIPT) -> str:
    (folder / "dump db.py").write_text(script)
    (folder / "jobs.toml").write_text('[[jobs]]\nname = "a"\nscript_file = "dump db.py"\n')
    return str(folder / "jobs.toml")


def test_a_script_keeps_the_name_of_its_file_also_in_an_export(shell: Shell, tmp_path: Path) -> None:
    shell.ok("apply", "-f", job_file(tmp_path))
    shell.ok("job", "add", "b", "--script", str(tmp_path / "dump db.py"))
    shell.ok("job", "add", "c", "--script", "-", stdin=SCRIPT)
    assert [shell.json("job", "show", job).get("script_name") for job in "abc"] == ["dump db.py", "dump db.py", None]
    shell.ok("plan", "-f", "-", "--detailed-exitcode", stdin=shell.ok("job", "export"))
