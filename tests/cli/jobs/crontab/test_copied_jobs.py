"""A job that the files of another owner have copied from a crontab stays with that owner."""

from __future__ import annotations

import json
import re
import tomllib
from pathlib import Path

import pytest

from tests.cli.conftest import Shell
from tests.cli.jobs.crontab.test_commands import import_into

FIRST, SECOND = "0 1 * * * first\n", "0 2 * * * second\n"
STAYS = "it stays with the owner git"


@pytest.fixture
def tab(tmp_path: Path) -> Path:
    path = tmp_path / "ann.crontab"
    path.write_text(FIRST + SECOND)
    return path


def copy_to_git(shell: Shell, *commands: str, **changes: str) -> None:
    exported = tomllib.loads(shell.ok("job", "export"))["jobs"]
    jobs = [job | {"owner": "git"} | changes for job in exported if job["shell"] in commands]
    shell.ok("apply", "-f", "-", "--prune", stdin=json.dumps({"owner": "git", "jobs": jobs}))


def warnings_of_import(shell: Shell, tab: Path) -> str:
    return shell("crontab", "import", str(tab), "--apply", "--tz=UTC", "--host=web1", "--user=ann", "--yes").stderr


def owners(shell: Shell) -> dict[str, str]:
    return {job["shell"]: job["owner"].removeprefix("crontab://").split("/")[0] for job in shell.json("job", "list")}


@pytest.mark.parametrize("flags", [(), ("--owner", "ann@web1")])
def test_a_copied_job_is_neither_taken_back_nor_pruned(shell: Shell, tab: Path, flags: tuple[str, ...]) -> None:
    import_into(shell, tab, *flags)
    copy_to_git(shell, "first")
    for more in (("--dry-run",), (), ()):
        output = import_into(shell, tab, *flags, *more)
        assert owners(shell) == {"first": "git", "second": "ann@web1"}
        assert output.count(STAYS) == 1
        assert "take over" not in output
    tab.write_text(SECOND)
    assert STAYS not in import_into(shell, tab, *flags)
    assert owners(shell) == {"first": "git", "second": "ann@web1"}


def test_a_copied_job_keeps_its_later_changes(shell: Shell, tab: Path) -> None:
    import_into(shell, tab)
    copy_to_git(shell, "first")
    copy_to_git(shell, "first", schedule="0 7 * * *")
    assert STAYS in import_into(shell, tab)
    assert {job["shell"]: job["schedule"] for job in shell.json("job", "list")}["first"] == "0 7 * * *"


def test_the_jobs_stay_when_all_are_copied(shell: Shell, tab: Path) -> None:
    import_into(shell, tab)
    copy_to_git(shell, "first", "second")
    assert import_into(shell, tab).count(STAYS) == 2
    assert owners(shell) == {"first": "git", "second": "git"}


def test_a_removed_line_loses_its_job_although_only_copied_lines_are_left(shell: Shell, tab: Path) -> None:
    import_into(shell, tab)
    copy_to_git(shell, "first")
    tab.write_text(FIRST)
    import_into(shell, tab)
    assert owners(shell) == {"first": "git"}


def test_one_import_leaves_a_copied_job_and_takes_back_that_of_another_crontab(shell: Shell, tab: Path) -> None:
    import_into(shell, tab)
    copy_to_git(shell, "first")
    (job,) = [job for job in tomllib.loads(shell.ok("job", "export"))["jobs"] if job["shell"] == "second"]
    other = {"jobs": [job | {"owner": "crontab://ann@web2/tab", "schedule": "0 7 * * *"}]}
    shell.ok("apply", "-f", "-", "--take-over", stdin=json.dumps(other))
    assert "take over from crontab://ann@web2/tab" in import_into(shell, tab)
    assert owners(shell) == {"first": "git", "second": "ann@web1"}


def test_an_owner_that_never_had_the_jobs_takes_them_and_so_does_its_former_name(shell: Shell, tab: Path) -> None:
    for owner in "aba":
        import_into(shell, tab, "--owner", owner)
        assert owners(shell) == {"first": owner, "second": owner}


def test_the_advice_takes_the_job_back(shell: Shell, tab: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    import_into(shell, tab)
    copy_to_git(shell, "first")
    ((line, name),) = re.findall(r"set (owner = .*) in `peercron job edit (.*)`", import_into(shell, tab))
    monkeypatch.setattr("click.edit", lambda text, **_: text.replace('owner = "git"', line))
    shell.ok("job", "edit", name, "--yes")
    assert STAYS not in import_into(shell, tab)
    assert owners(shell) == {"first": "ann@web1", "second": "ann@web1"}


@pytest.mark.parametrize("flags", [(), ("--owner", "ann@web1")])
def test_the_copied_job_of_an_edited_line_gets_no_twin(shell: Shell, tab: Path, flags: tuple[str, ...]) -> None:
    import_into(shell, tab, *flags)
    tab.write_text(f"0 7 * * * first\n{SECOND}")
    import_into(shell, tab, *flags)
    copy_to_git(shell, "first")
    assert STAYS in import_into(shell, tab, *flags)
    assert len(shell.json("job", "list")) == 2


@pytest.mark.parametrize("lines", ["0 7 * * * first\n", f"{FIRST}0 7 * * * first\n"])
def test_a_line_that_may_be_new_gets_its_job_and_a_warning_unless_the_copy_has_its_own_line(
    shell: Shell, tab: Path, lines: str
) -> None:
    import_into(shell, tab)
    copy_to_git(shell, "first")
    tab.write_text(lines + SECOND)
    assert ("both run" in warnings_of_import(shell, tab)) == (FIRST not in lines)
    assert len(shell.json("job", "list")) == 3


def test_an_edited_line_of_a_renamed_file_gets_a_warning(shell: Shell, tab: Path) -> None:
    import_into(shell, tab)
    tab.write_text(f"0 7 * * * first\n{SECOND}")
    import_into(shell, tab)
    assert warnings_of_import(shell, tab.rename(tab.with_name("moved"))).count("both run") == 1


def test_a_printed_file_that_doubles_the_job_of_an_edited_line_is_refused_with_an_advice_that_works(
    shell: Shell, tab: Path
) -> None:
    import_into(shell, tab)
    tab.write_text(f"0 7 * * * first\n{SECOND}")
    import_into(shell, tab)
    printed = shell.ok("crontab", "import", str(tab), "--owner=git", "--tz=UTC", "--host=web1", "--user=ann")
    ((new, old),) = re.findall(
        r"(?s)(first-\w+).*?apply the job as (\S+), with", shell("plan", "-f", "-", stdin=printed).output
    )
    shell.ok("apply", "-f", "-", stdin=printed.replace(new, old))
    assert [job["owner"] for job in shell.json("job", "list")] == ["git", "git"]


def test_a_printed_line_with_other_settings_of_its_host_does_not_double_its_job(shell: Shell, tab: Path) -> None:
    for text in (FIRST, "0 7 * * * first\n"):
        tab.write_text(text)
        import_into(shell, tab)
    printed = shell.ok("crontab", "import", str(tab), "--owner=git", "--host=web1", "--user=ann")
    assert "both would run" in shell("apply", "-f", "-", stdin=printed).output
