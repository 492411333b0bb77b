"""A line keeps its job for as long as its command stays, and never gets the job of another line."""

from __future__ import annotations

import json

import pytest

from tests.cli.conftest import Shell
from tests.reserved_ports import free_port

FLAGS = ("crontab", "import", "-", "--of-user", "--tz", "UTC", "--host", "web1", "--user", "ann")
FIRST, SECOND, THIRD = (f"*/5 * * * * curl https://shop.example/{path}\n" for path in "abc")


def import_text(shell: Shell, text: str, *flags: str) -> str:
    result = shell(*FLAGS, "--apply", "--yes", *flags, stdin=text)
    assert result.exit_code == 0, result.output
    return result.output


def print_without_cluster(shell: Shell, text: str) -> str:
    return shell.ok(*FLAGS, stdin=text, PEERCRON_ADDR=f"127.0.0.1:{free_port()}")


def uids(shell: Shell) -> dict[str, str]:
    return {job.key: uid for uid, job in shell.node.state.jobs.items()}


def commands(shell: Shell) -> dict[str, str]:
    return {job["uid"]: job.get("shell") or job["command"][-1] for job in shell.json("job", "list")}


@pytest.mark.parametrize("head", ["", "SHELL=/bin/bash\n", "SHELL=/usr/bin/fish\n"])
@pytest.mark.parametrize("command", ["sync", "cat%text"])
def test_a_changed_schedule_or_shell_does_not_change_the_job(shell: Shell, head: str, command: str) -> None:
    import_text(shell, f"0 1 * * * {command}\n")
    before = uids(shell)
    import_text(shell, f"{head}0 2 * * * {command}\n")
    assert uids(shell) == before


@pytest.mark.parametrize("first", ["0 1 * * * sync\n", "0 1 * * * sync\n0 3 * * * sync\n"])
def test_no_two_jobs_get_the_same_name(shell: Shell, first: str) -> None:
    for text in (first, "0 2 * * * sync\n", "0 2 * * * sync\nSHELL=/bin/bash\n0 1 * * * sync\n"):
        import_text(shell, text)
    assert len(uids(shell)) == 2


@pytest.mark.parametrize("is_printed", [False, True])
@pytest.mark.parametrize(
    "versions",
    [[SECOND], [SECOND + FIRST], [THIRD + FIRST + SECOND], [THIRD + SECOND], [SECOND, THIRD + SECOND]],
    ids=["removed", "swapped", "inserted", "replaced", "replaced later"],
)
def test_lines_with_the_same_name_never_exchange_their_jobs(
    shell: Shell, versions: list[str], is_printed: bool
) -> None:
    import_text(shell, FIRST + SECOND)
    before = {command: uid for uid, command in commands(shell).items()}
    for text in versions:
        if is_printed:
            shell.ok("apply", "-f", "-", "--prune", stdin=shell.ok(*FLAGS, stdin=text))
        else:
            import_text(shell, text)
    assert len(commands(shell)) == versions[-1].count("\n")
    for uid, command in commands(shell).items():
        assert uid == before[command] if command in before else uid not in before.values()


def test_a_line_that_comes_back_gets_its_history(shell: Shell) -> None:
    import_text(shell, FIRST + SECOND)
    before = commands(shell)
    for text in (SECOND, FIRST + SECOND):
        import_text(shell, text)
    assert commands(shell) == before


@pytest.mark.parametrize("text", [SECOND, SECOND + FIRST, THIRD + FIRST + SECOND])
def test_a_file_that_was_printed_without_the_cluster_cannot_exchange_jobs(shell: Shell, text: str) -> None:
    shell.ok("apply", "-f", "-", stdin=print_without_cluster(shell, FIRST + SECOND))
    before = commands(shell)
    shell.ok("apply", "-f", "-", stdin=print_without_cluster(shell, FIRST + SECOND))
    refused = shell("apply", "-f", "-", "--prune", stdin=print_without_cluster(shell, text))
    assert "would lose its history; print the file again with access to the cluster" in refused.stderr
    assert commands(shell) == before


def test_lines_that_differ_only_in_their_variables_keep_their_jobs(shell: Shell) -> None:
    import_text(shell, "DB=a\n@daily dump\nDB=b\n@daily dump\n")
    before = {job["env"]["DB"]: job["uid"] for job in shell.json("job", "list")}
    import_text(shell, "DB=b\n@daily dump\n")
    assert list(uids(shell).values()) == [before["b"]]


def test_a_line_keeps_the_job_whose_command_was_edited_in_the_cluster(shell: Shell, monkeypatch) -> None:
    import_text(shell, FIRST)
    before = commands(shell)
    monkeypatch.setattr("click.edit", lambda text, **_: text.replace("curl https", "wget https"))
    shell.ok("job", "edit", *uids(shell), "--yes")
    assert commands(shell) != before
    import_text(shell, FIRST)
    assert commands(shell) == before


@pytest.mark.parametrize("is_printed", [False, True])
@pytest.mark.parametrize(("key", "value"), [("background", "kill"), ("background", "keep"), ("timeout", "1h")])
def test_a_job_keeps_the_keys_without_which_its_run_never_ends(
    shell: Shell, monkeypatch, key: str, value: str, is_printed: bool
) -> None:
    import_text(shell, "0 1 * * * tunnel & backup.sh\n")
    monkeypatch.setattr("click.edit", lambda text, **_: text.replace("\nshell =", f'\n{key} = "{value}"\nshell ='))
    shell.ok("job", "edit", *uids(shell), "--yes")
    edited = "0 2 * * * tunnel & backup.sh\n"
    if is_printed:
        shell.ok("apply", "-f", "-", stdin=shell.ok(*FLAGS, stdin=edited))
    else:
        import_text(shell, edited)
    (job,) = shell.json("job", "list")
    assert (job["schedule"], job.get(key)) == ("0 2 * * *", value)


def test_the_job_of_another_line_is_not_taken_from_another_file(shell: Shell) -> None:
    import_text(shell, FIRST, "--owner", "other")
    assert "take over" not in import_text(shell, SECOND)
    assert len(uids(shell)) == 2


def test_a_token_that_sees_no_passwords_finds_the_jobs(shell: Shell) -> None:
    import_text(shell, text := "@daily curl https://ann:secret@shop.example\n")
    admin = shell.ok("token", "create", "ops", "--scope", "admin").strip()
    reader = shell.ok("token", "create", "ci", "--scope", "read", PEERCRON_TOKEN=admin).strip()
    changes = json.loads(shell.ok(*FLAGS, "--dry-run", "-o", "json", stdin=text, PEERCRON_TOKEN=reader))
    assert [change["action"] for change in changes] == ["unchanged"]
