"""`plan` and `apply` name what has left its file, and a job that moves to another repository stays there."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from peercron.formats.jobspec import commands
from tests.cli.conftest import Shell

OPS, DB = "ops.git", "db.git"
both_ways = pytest.mark.parametrize("prune", [(), ("--prune",)], ids=["without prune", "with prune"])


def job(name: str, task: str = "", more: str = "") -> str:
    return f'[[jobs]]\nname = "{name}"\nschedule = "0 1 * * *"\nshell = "echo {task or name}"\n{more}'


def file(owner: str, *tables: str) -> str:
    return (f'owner = "{owner}"\n' if owner else "") + "".join(each if "\n" in each else job(each) for each in tables)


def apply(shell: Shell, text: str, *options: str, path: str = "-") -> str:
    """Plan and apply a file. Returns the notes, which must be the same both times."""
    outputs = [shell.ok(verb, "-f", path, *options, stdin=text) for verb in ("plan", "apply")]
    planned, applied = ("\n".join(re.findall(r"note: (.*)", each)) for each in outputs)
    assert planned == applied
    return applied


def follow(shell: Shell, notes: str) -> None:
    """Enter the first command that the notes name."""
    shell.ok(*shlex.split(re.findall(r"`peercron ([^`]+)`", notes)[0]))


def owners(shell: Shell) -> dict[str, str]:
    return {job.key.removeprefix("default/"): job.definition.owner for job in shell.node.state.jobs.values()}


def uid(shell: Shell, name: str) -> str:
    return shell.node.state.job_uids[f"default/{name}"]


@pytest.mark.parametrize("owner", ["", OPS])
@pytest.mark.parametrize("rest", [(), ("sales",)])
def test_a_removed_job_is_named_until_it_is_deleted(shell: Shell, owner: str, rest: tuple[str, ...]) -> None:
    shell.ok("job", "add", "by-hand", "--shell", "true")
    apply(shell, file("other", "theirs"))
    assert apply(shell, file(owner, "bills", *rest)) == ""
    for _ in range(2):
        notes = apply(shell, "version = 1\n" + file(owner, *rest))
        assert "in none of these files" in notes
        assert ("--prune" in notes) == bool(owner)
    follow(shell, notes)
    assert owners(shell).keys() == {"by-hand", "theirs", *rest}
    assert apply(shell, "version = 1\n" + file(owner, *rest)) == ""


def test_all_removed_jobs_are_named_in_one_command(shell: Shell) -> None:
    apply(shell, file(OPS, "stays", "备份", job("next", more='after = ["j0"]\n').replace("schedule", "#"), *_many(300)))
    follow(shell, apply(shell, file(OPS, "stays")))
    assert owners(shell) == {"stays": OPS}


def _many(count: int) -> list[str]:
    return [f"j{number}" for number in range(count)]


def test_a_job_that_came_into_its_file_by_an_export_is_named(shell: Shell) -> None:
    shell.ok("job", "add", "bills", "--shell", "true")
    assert shell.ok("apply", "-f", "-", stdin=shell.ok("job", "export")).endswith("applied: nothing to do\n")
    assert "job rm bills" in apply(shell, file("", "sales"))


def test_a_job_is_named_after_a_hot_fix(shell: Shell) -> None:
    apply(shell, file("", "bills", "sales"))
    shell.ok("job", "add", "bills", "--replace", "--shell", "true")
    assert "job rm bills" in apply(shell, file("", "sales"))


@pytest.mark.parametrize("owner", ["", OPS])
def test_a_rename_without_moved_from_can_be_mended_later(shell: Shell, owner: str) -> None:
    apply(shell, file(owner, "bills"))
    first = uid(shell, "bills")
    notes = apply(shell, file(owner, job("invoices", "bills")))
    assert "both run" in notes
    follow(shell, notes)
    assert apply(shell, file(owner, job("invoices", "bills", re.findall('moved_from = "[^"]+"', notes)[0]))) == ""
    assert shell.node.state.job_uids == {"default/invoices": first}


def test_a_pruning_rename_without_moved_from_can_be_mended_later(shell: Shell) -> None:
    renamed = job("invoices", "bills", 'moved_from = "bills"\n')
    apply(shell, file(OPS, "bills"))
    first = uid(shell, "bills")
    assert "first apply the job as bills again" in apply(shell, file(OPS, job("invoices", "bills")), "--prune")
    assert "first apply the job as bills again" in apply(shell, file(OPS, renamed), "--prune")
    assert "moved_from" not in apply(shell, file(OPS, "bills"), "--prune")
    assert apply(shell, file(OPS, renamed), "--prune") == ""
    assert shell.node.state.job_uids == {"default/invoices": first}


@both_ways
def test_moved_from_of_another_owner_can_be_mended_later(shell: Shell, prune: tuple[str, ...]) -> None:
    renamed = file(DB, job("invoices", "bills", 'moved_from = "bills"\n'))
    apply(shell, file(OPS, "bills"))
    first = uid(shell, "bills")
    notes = apply(shell, renamed, *prune)
    assert "first apply the job as bills, with only its owner changed" in notes
    follow(shell, notes)
    apply(shell, file(DB, "bills"), *prune)
    assert apply(shell, renamed, *prune) == ""
    assert shell.node.state.job_uids == {"default/invoices": first}


def test_a_swap_of_names_works_as_its_refusal_says(shell: Shell) -> None:
    apply(shell, file(OPS, "bills"))
    moved, other = job("invoices", "bills", 'moved_from = "bills"\n'), job("bills", "other")
    assert "remove it from moved_from" in shell("apply", "-f", "-", stdin=file(OPS, moved, other)).stderr
    apply(shell, file(OPS, moved))
    assert apply(shell, file(OPS, job("invoices", "bills"), other)) == ""


@both_ways
@pytest.mark.parametrize("before", ["", OPS])
def test_a_job_that_a_new_owner_leaves_behind_is_named(shell: Shell, before: str, prune: tuple[str, ...]) -> None:
    apply(shell, file(before, "bills", "sales"))
    for text in (file("new", "sales"), file("new", "sales"), file("new", "other"), file("newer", "other")):
        notes = [each for each in apply(shell, text, *prune).splitlines() if "job rm bills" in each]
        assert "--prune" not in notes[0]
    follow(shell, notes[0])
    assert "bills" not in owners(shell)


@both_ways
def test_the_only_job_of_a_file_is_named_if_it_and_its_owner_are_renamed(shell: Shell, prune: tuple[str, ...]) -> None:
    apply(shell, file(OPS, "bills"))
    for _ in range(2):
        assert "job rm bills" in apply(shell, file("new", job("invoices", "bills")), *prune)


@both_ways
@pytest.mark.parametrize("rest", [None, 'owner = "b"\n'], ids=["deleted", "emptied"])
def test_the_last_file_of_an_owner_is_missed_in_its_folder(
    shell: Shell, tmp_path: Path, rest: str | None, prune: tuple[str, ...]
) -> None:
    (folder := tmp_path / "jobs").mkdir()
    for name in "ab":
        (folder / f"{name}.toml").write_text(file(name, name))
        assert apply(shell, "", *prune, path=str(folder)) == ""
    (folder / "b.toml").unlink()
    if rest:
        (folder / "b.toml").write_text(rest)
    assert ("job rm b`" in apply(shell, "", *prune, path=str(folder))) == ("b" in owners(shell))


def test_an_export_of_two_owners_does_not_join_them(shell: Shell) -> None:
    apply(shell, file(OPS, "tidy"))
    apply(shell, file(DB, "vacuum"))
    assert apply(shell, shell.ok("job", "export")) == apply(shell, file(OPS, "tidy")) == ""


@pytest.mark.parametrize(
    ("table", "use"),
    [
        ("[pools.db]\nsize = 1\n", 'pool = "db"\n'),
        ('[calendars.db]\ndays = ["sun"]\n', 'calendar = {exclude = ["db"]}\n'),
        ('[channels.db]\nkind = "command"\ntarget = "true"\n', 'notify = "db"\n'),
    ],
)
def test_a_removed_resource_is_named_while_it_is_in_use(shell: Shell, table: str, use: str) -> None:
    apply(shell, file(OPS, table, job("tidy", more=use)), "--prune")
    assert apply(shell, file(DB, "vacuum"), "--prune") == ""
    notes = apply(shell, file(OPS, job("tidy", more=use)), "--prune")
    assert "db of the owner ops.git is in none of these files" in notes
    apply(shell, file(OPS, "tidy"), "--prune")
    assert apply(shell, file(OPS, "tidy"), "--prune") == ""
    follow(shell, notes)


def test_at_level_6_the_notes_come_without_links(shell: Shell) -> None:
    shell.node.state.level = 6
    apply(shell, file(OPS, "backup", "tidy"))
    assert "job rm tidy" in apply(shell, file(DB, "backup"))
    assert "it stays with the owner db.git" in apply(shell, file(OPS, "backup", "tidy"), "--prune")
    apply(shell, file(OPS, "tidy"), "--prune")
    assert owners(shell) == {"backup": DB, "tidy": OPS}


@pytest.mark.parametrize("in_parts", [False, True])
@pytest.mark.parametrize(
    ("of_ops", "of_db"), [(["tidy"], ["vacuum"]), (["tidy"], []), ([], ["vacuum"])], ids=["both", "ops", "db"]
)
def test_a_copied_job_stays_with_its_new_repository(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, of_ops: list[str], of_db: list[str], in_parts: bool
) -> None:
    monkeypatch.setattr(commands, "JOBS_PER_PART", 1 if in_parts else 250)
    apply(shell, file(OPS, "backup", *of_ops), "--prune")
    first = uid(shell, "backup")
    apply(shell, file(DB, *of_db), "--prune")
    apply(shell, file(DB, "backup", *of_db), "--prune")
    for unrelated in ([], ["extra"]):
        assert "backup: it stays with the owner db.git" in apply(
            shell, file(OPS, "backup", *of_ops, *unrelated), "--prune"
        )
    notes = apply(shell, file(OPS, *of_ops, "extra", "more"), "--prune")
    assert ("job backup " in notes, DB in notes, "vacuum" in notes) == (True, True, False)
    assert (owners(shell)["backup"], uid(shell, "backup")) == (DB, first)
    assert apply(shell, file(DB, "backup", *of_db), "--prune") == ""
    assert apply(shell, file(OPS, *of_ops, "extra", "more"), "--prune") == ""

    apply(shell, file(OPS, "backup", *of_ops, "extra", "more"), "--prune")  # it moves back in the same way
    apply(shell, file(DB, "backup", *of_db), "--prune")
    apply(shell, file(DB, *of_db), "--prune")
    assert (owners(shell)["backup"], uid(shell, "backup")) == (OPS, first)


def test_some_files_of_the_former_owner_do_not_give_a_job_up(shell: Shell) -> None:
    apply(shell, file(OPS, "backup", "tidy"))
    apply(shell, file(DB, "backup"))
    apply(shell, file(OPS, "tidy"))
    apply(shell, file(OPS, "backup", "tidy"))
    assert owners(shell)["backup"] == DB
    assert apply(shell, file(OPS, "backup", "tidy"), "--take-over") == ""
    assert owners(shell)["backup"] == OPS


@both_ways
@pytest.mark.parametrize("before", ["", OPS])
def test_a_renamed_owner_can_be_reverted(shell: Shell, before: str, prune: tuple[str, ...]) -> None:
    apply(shell, file(before, "bills", "sales"))
    for owner in ("new", before, "new", "newer", before):
        apply(shell, file(owner, "bills", "sales"), *prune * bool(owner))
        assert owners(shell) == {"bills": owner, "sales": owner}
        assert apply(shell, file(owner, "bills", "sales"), *prune * bool(owner)) == ""


def test_the_revert_of_a_commit_with_another_owner_and_other_jobs_loses_no_job_in_silence(shell: Shell) -> None:
    apply(shell, file(OPS, "bills", "sales"), "--prune")
    apply(shell, file("new", "sales", "stock"), "--prune")
    notes = apply(shell, file(OPS, "bills", "sales"), "--prune")
    assert ("take it back with --take-over" in notes, "job rm stock" in notes) == (True, True)
    for _ in range(2):
        assert "job rm sales stock" in apply(shell, file(OPS, "bills"), "--prune")


def test_a_job_moves_freely_between_files_that_are_applied_together(shell: Shell, tmp_path: Path) -> None:
    for holder in "aba":
        for name in "ab":
            (tmp_path / f"{name}.toml").write_text(file(name, name, *["backup"] * (name == holder)))
        assert apply(shell, "", "-f", str(tmp_path / "b.toml"), path=str(tmp_path / "a.toml")) == ""
        assert owners(shell)["backup"] == holder
