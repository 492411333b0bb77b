"""The next import renames the jobs that release 0.7.0 has named after their whole command."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.cli.conftest import Shell
from tests.cli.jobs.crontab.test_reimport import FLAGS, import_text, print_without_cluster, uids

FILES = Path(__file__).parent / "release_0_7_0"
CRONTAB = (FILES / "shop.crontab").read_text()
DUMP = "mysqldump-u-shop-ptulip4garden-shop-gzip-feb6da"
SLUGS = ["mysqldump-gzip", "manage-py", "curl", "curl", "backup-sh", "backup-sh", "mail", "sync-sh"]


@pytest.fixture(autouse=True)
def imported_by_0_7_0(shell: Shell) -> None:
    shell.ok("apply", "-f", str(FILES / "shop.toml"))


def lines(shell: Shell) -> dict[str, object]:
    return {uid: (job.definition.task.shell, job.definition.task.argv) for uid, job in shell.node.state.jobs.items()}


def slugs(shell: Shell) -> list[str]:
    return [job.definition.name.removesuffix("-2")[:-5] for job in shell.node.state.jobs.values()]


@pytest.mark.parametrize("is_printed", [False, True])
def test_a_renamed_job_keeps_its_history_and_its_pause(shell: Shell, is_printed: bool) -> None:
    shell.node_does(shell.node.finish_attempt(run := start_run(shell)))
    shell.ok("job", "pause", DUMP)
    before = lines(shell)
    if is_printed:
        shell.ok("apply", "-f", "-", stdin=shell.ok(*FLAGS, stdin=CRONTAB))
    else:
        import_text(shell, CRONTAB)
    assert (lines(shell), slugs(shell)) == (before, SLUGS)
    (dump,) = (job for job in shell.json("job", "list") if job["paused"])
    assert (dump["name"][:-5], dump["last"]["run"]) == ("mysqldump-gzip", run)
    assert "8 jobs of -, 0 changed" in import_text(shell, CRONTAB)
    assert "moved_from" not in shell.ok(*FLAGS, stdin=CRONTAB) + shell.ok("job", "export")


def start_run(shell: Shell) -> str:
    run = shell.json("job", "run", DUMP)["id"]
    shell.node_does(shell.node.start_attempt(run))
    return str(run)


def test_a_dry_run_shows_the_renames_and_the_changed_keys(shell: Shell) -> None:
    before = uids(shell)
    output = shell.ok(*FLAGS, "--dry-run", stdin=CRONTAB)
    (line,) = (each for each in output.splitlines() if DUMP in each)
    head, _, keys = line.partition("update: ")
    assert head.endswith(f"  rename from {DUMP}; ")
    assert {"crontab", "description", "misfire", "together_on"} <= set(keys.split(", "))
    assert (output.count("rename from"), uids(shell)) == (8, before)


def test_a_job_with_a_live_run_is_renamed_when_that_has_ended(shell: Shell) -> None:
    run = start_run(shell)
    assert f"{DUMP} keeps this name, which may show a password: it has a live run" in import_text(shell, CRONTAB)
    assert slugs(shell)[1:] == SLUGS[1:]
    shell.node_does(shell.node.finish_attempt(run))
    assert "8 jobs of -, 1 changed" in import_text(shell, CRONTAB)
    assert slugs(shell) == SLUGS


def test_a_job_that_another_follows_does_not_stop_the_import(shell: Shell) -> None:
    shell.ok("apply", "-f", "-", stdin=json.dumps({"jobs": [{"name": "upload", "shell": "up", "after": [DUMP]}]}))
    assert "another job has it in `after`" in import_text(shell, CRONTAB)
    assert slugs(shell)[1:8] == SLUGS[1:]


@pytest.mark.parametrize("chosen", ["default/dump", "default/mysqldump-feb6da", "shop/dump"])
def test_a_name_that_the_user_chose_stays(shell: Shell, chosen: str) -> None:
    shell.ok("job", "move", DUMP, chosen)
    uid = uids(shell)[chosen]
    import_text(shell, CRONTAB)
    assert (uids(shell)[chosen], len(uids(shell))) == (uid, 8)


def test_jobs_are_renamed_while_another_owner_takes_them_over(shell: Shell) -> None:
    before = lines(shell)
    import_text(shell, CRONTAB, "--owner", "ops")
    assert (lines(shell), slugs(shell)) == (before, SLUGS)


def test_a_file_that_was_printed_without_the_cluster_deletes_no_job(shell: Shell) -> None:
    before = uids(shell)
    refused = shell("apply", "-f", "-", "--prune", stdin=print_without_cluster(shell, CRONTAB))
    assert (f"is the job {DUMP}, and would lose its history" in refused.stderr, uids(shell)) == (True, before)


@pytest.mark.parametrize("action", ["--apply", "--dry-run"])
def test_a_cluster_with_older_members_is_told_to_upgrade(shell: Shell, monkeypatch, action: str) -> None:
    status = shell.node.status()
    status |= {"level": 7, "members": [*status["members"], status["members"][0] | {"name": "n2", "level": 7}]}
    monkeypatch.setattr(shell.node, "status", lambda: status)
    result = shell(*FLAGS, action, stdin=CRONTAB)
    assert result.exit_code != 0
    assert "needs peercron 0.8.0 on all members and on the workers of its jobs; upgrade n2" in result.stderr
