"""`peercron crontab` takes a folder such as /etc/cron.d, and several files."""

from __future__ import annotations

import os
import tomllib
from dataclasses import replace
from pathlib import Path

import pytest

from peercron.cli.jobs.crontab import folders
from peercron.formats.jobspec.parse import read_document
from tests.cli.conftest import Shell

LINE = "0 1 * * * root tidy\n"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    path = tmp_path / "cron.d"
    path.mkdir()
    (path / "php").write_text(f'MAILTO=""\n{LINE}')
    (path / "shop").write_text(f"{LINE}0 2 * * * www-data bill\n")
    return path


def apply(shell: Shell, *arguments: object) -> str:
    return shell.ok("crontab", "import", "--apply", "--tz", "UTC", *map(str, arguments))


def files_of_jobs(shell: Shell) -> dict[str, str]:
    return {job["name"]: job["owner"].rpartition("/")[2] for job in shell.json("job", "list")}


def test_a_folder_has_the_files_that_cron_reads(shell: Shell, folder: Path) -> None:
    for name in ("shop.dpkg-old", "shop~", ".shop.disabled"):
        (folder / name).write_text("0 3 * * * root old\n")
    (folder / "inner").mkdir()
    result = shell("crontab", "import", "--tz", "UTC", str(folder), str(folder / "php"))
    document = tomllib.loads(result.stdout)
    assert [(job["user"], job["shell"], job.get("env", {}).keys() > {"HOME"}) for job in document["jobs"]] == [
        ("root", "tidy", True),
        ("root", "tidy", False),
        ("www-data", "bill", False),
    ]
    assert len({spec.key for spec in read_document(document).specs}) == 3
    assert result.stderr.count("skipped, as by cron") == 3
    checked = shell.ok("crontab", "check", "--tz", "UTC", str(folder))
    assert f"==> {folder}/shop\n" in checked
    assert checked.endswith("3 jobs; 0 lines cannot be converted\n")


def test_a_file_that_others_can_write_is_skipped_where_cron_reads_it(folder: Path, monkeypatch) -> None:
    kind_of_path = folders.kind_of_path
    (folder / "php").chmod(0o664)
    (folder / "shop").chmod(0o644)
    assert len(folders.crontab_paths([str(folder)], print)) == 2
    monkeypatch.setattr(folders, "kind_of_path", lambda path: replace(kind_of_path(path), in_place=True))
    assert folders.crontab_paths([str(folder)], print) == ([] if os.getuid() else [f"{folder}/shop"])


def test_equal_lines_of_two_files_stay_two_jobs_however_they_are_imported_again(shell: Shell, folder: Path) -> None:
    assert f"3 jobs of {folder}, 3 changed" in apply(shell, folder)
    before = files_of_jobs(shell)
    for again in ([folder], [folder / "shop"], [folder / "shop", folder / "php"]):
        assert ", 0 changed" in apply(shell, *again)
    (folder / "early").write_text(LINE)
    assert "4 jobs of" in apply(shell, folder)
    assert before.items() < files_of_jobs(shell).items()


def test_a_line_that_moves_to_another_file_keeps_its_job(shell: Shell, folder: Path) -> None:
    apply(shell, folder)
    before = files_of_jobs(shell)
    (folder / "shop").write_text(LINE)
    (folder / "web").write_text("0 2 * * * www-data bill\n")
    assert "delete" not in apply(shell, folder)
    assert files_of_jobs(shell) == before | {name: "web" for name in before if name.startswith("bill")}


def test_jobs_of_disabled_and_emptied_files_stay_and_those_of_deleted_lines_go(shell: Shell, folder: Path) -> None:
    (folder / "web").write_text("0 3 * * * root web\n")
    assert apply(shell, folder).count("was copied from") == 3
    (folder / "php").rename(folder / ".php.disabled")
    (folder / "web").write_text("")
    (folder / "shop").write_text(LINE)
    apply(shell, folder)
    assert sorted(files_of_jobs(shell).values()) == ["php", "shop", "web"]
    apply(shell, folder, "--prune")
    assert sorted(files_of_jobs(shell).values()) == ["php", "shop"]


@pytest.mark.parametrize(("text", "options"), [("@reboot root warm\n", ()), (LINE, ("--owner", "ops"))])
def test_one_problem_stops_the_import_of_all_files(shell: Shell, folder: Path, text: str, options) -> None:
    (folder / "web").write_text(text)
    assert shell("crontab", "import", "--apply", *options, str(folder)).exit_code != 0
    assert shell.json("job", "list") == []


@pytest.mark.parametrize("name", ["etc/cron.d/shop", "etc/crontab"])
def test_an_edit_of_a_disabled_file_replaces_the_jobs_of_that_file(shell, tmp_path, name):
    (file := tmp_path / name).parent.mkdir(parents=True)
    file.write_text(f"{LINE}0 2 * * * root bill\n")
    apply(shell, file)
    disabled = file.rename(file.with_name(f".{file.name}.disabled"))
    for command in ("invoice", "charge"):
        disabled.write_text(f"{LINE}0 2 * * * root {command}\n")
        assert "may still run" not in apply(shell, disabled)
        jobs = {job.partition("-")[0]: owner for job, owner in files_of_jobs(shell).items()}
        assert jobs == {"tidy": file.name, command: file.name}


def test_a_disabled_file_deletes_no_job_of_a_new_file_with_its_old_name(shell, folder):
    apply(shell, folder / "shop")
    before = files_of_jobs(shell)
    for command in ("invoice", "charge"):
        (folder / ".shop.disabled").write_text(f"0 3 * * * root {command}\n")
        assert "2 other jobs" in apply(shell, folder / ".shop.disabled")
        assert (before.items() < files_of_jobs(shell).items(), len(files_of_jobs(shell))) == (True, 3)
        (folder / "shop").unlink(missing_ok=True)


def test_an_import_names_the_jobs_that_the_same_file_has_without_its_user(shell, tmp_path):
    (file := tmp_path / "ann.crontab").write_text("@daily echo hello\n")
    apply(shell, file)
    (earlier,) = files_of_jobs(shell)
    assert f"peercron job rm {earlier}" in apply(shell, file, "--user", "ann")


def test_among_several_files_the_option_names_only_the_users_that_are_unknown(shell, tmp_path):
    (spool := tmp_path / "var/spool/cron/crontabs").mkdir(parents=True)
    for file in (spool / "ann", tmp_path / "loose"):
        file.write_text("@daily echo hello\n")
    for files, users in (((spool, tmp_path / "loose"), ["ann", "root"]), ((spool / "ann",), ["root"])):
        assert [row["user"] for row in shell.json("crontab", "check", "--user", "root", *map(str, files))] == users


def test_a_named_file_that_cron_skips_gets_a_warning(shell, folder):
    """`/etc/cron.d/*` names it."""
    (folder / "shop.dpkg-old").write_text(LINE)
    result = shell("crontab", "import", "-o", "name", *map(str, sorted(folder.iterdir())))
    assert result.stderr.count("cron skips") == result.stderr.count("shop.dpkg-old: cron skips") == 1
    assert [owner.rpartition("/")[2] for owner in result.stdout.split()] == ["php", "shop", "shop.dpkg-old"]
