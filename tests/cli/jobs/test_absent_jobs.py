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
    results = [shell(verb, "-f", path, *options, stdin=text) for verb in ("plan", "apply")]
    assert [each.exit_code for each in results] == [0, 0], results[-1].output
    planned, applied = ("\n".join(re.findall(r"note: (.*)", each.output)) for each in results)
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
    step = '[[jobs]]\nname = "next"\nshell = "true"\noverlap = "allow"\nafter = ["{}"]\n'.format
    apply(shell, before := file(owner, step("bills"), "bills"))
    first = uid(shell, "bills")
    notes = apply(shell, after := file(owner, step("invoices"), job("invoices", "bills")))
    assert ("both run" in notes, "revert this change" in notes) == (True, True)
    apply(shell, before)
    follow(shell, notes)
    assert apply(shell, after + re.findall('moved_from = "[^"]+"', notes)[0]) == ""
    assert (owners(shell).keys(), uid(shell, "invoices")) == ({"next", "invoices"}, first)


def test_a_pruning_rename_without_moved_from_can_be_mended_later(shell: Shell) -> None:
    renamed = job("invoices", "bills", 'moved_from = "bills"\n')
    apply(shell, file(OPS, "bills"))
    first = uid(shell, "bills")
    assert "revert this change" in apply(shell, file(OPS, job("invoices", "bills")), "--prune")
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
        assert "stay: bills;" in apply(shell, text, *prune)
    shell.ok("job", "rm", "bills")
    assert "bills" not in apply(shell, text, *prune)


@both_ways
def test_the_only_job_of_a_file_is_named_if_it_and_its_owner_are_renamed(shell: Shell, prune: tuple[str, ...]) -> None:
    apply(shell, file(OPS, "bills"))
    for _ in range(2):
        assert "stay: bills;" in apply(shell, file("new", job("invoices", "bills")), *prune)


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
    assert bool(re.search("job rm b`|stay: b;", apply(shell, "", *prune, path=str(folder)))) == ("b" in owners(shell))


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
    assert ("backup" in notes, DB in notes, "vacuum" in notes) == (True, True, False)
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
    assert ("take it back with --take-over" in notes, "stay: stock;" in notes) == (True, True)
    for _ in range(2):
        assert "stay: sales, stock;" in apply(shell, file(OPS, "bills"), "--prune")


def test_a_job_moves_freely_between_files_that_are_applied_together(shell: Shell, tmp_path: Path) -> None:
    for holder in "aba":
        for name in "ab":
            (tmp_path / f"{name}.toml").write_text(file(name, name, *["backup"] * (name == holder)))
        assert apply(shell, "", "-f", str(tmp_path / "b.toml"), path=str(tmp_path / "a.toml")) == ""
        assert owners(shell)["backup"] == holder


def test_a_move_offers_no_command_that_deletes_the_jobs_of_the_other_repository(shell: Shell) -> None:
    pool, tidy = "[pools.db]\nsize = 1\n", job("tidy", more='pool = "db"\n')
    apply(shell, file(OPS, pool, "backup", tidy), "--prune")
    texts = (file(DB, "backup", "vacuum"), file(OPS, pool, "backup", tidy), file(OPS, pool, tidy))
    for notes in [apply(shell, text, "--prune") for text in texts]:
        assert "`peercron" not in notes
        assert "there is nothing to do" in notes


@pytest.mark.parametrize("owner", ["import:shop", "crontab://root@web-1/"])
def test_the_other_jobs_of_code_or_of_a_crontab_are_not_named(shell: Shell, owner: str) -> None:
    apply(shell, file(owner, "backup", "tidy"))
    assert apply(shell, file(DB, "backup")) == ""


def test_jobs_that_were_copied_one_by_one_stay(shell: Shell) -> None:
    for text in (file(OPS, "a", "b"), file(DB, "a"), file(DB, "a", "b"), file(OPS, "a", "b"), file(OPS)):
        apply(shell, text, "--prune")
    assert owners(shell) == {"a": DB, "b": DB}


@pytest.mark.parametrize(
    ("commits", "other"),
    [([(OPS, "a"), (DB, "a"), (OPS, "a"), (OPS,)], DB), ([(OPS, "a", "b"), (DB, "a"), (DB,)], OPS)],
    ids=["a copy of all jobs looks like a rename", "a copy is reverted"],
)
def test_a_prune_warns_of_a_job_that_other_files_may_have(shell: Shell, commits: list[tuple], other: str) -> None:
    for commit in commits:
        first = shell.node.state.job_uids.get("default/a")
        notes = apply(shell, file(*commit), "--prune")
    assert f"the files of the owner {other} may still have it" in notes
    apply(shell, file(*commits[-2]), "--prune")
    apply(shell, file(other, "a"), "--take-over")
    assert "may still have it" not in apply(shell, file(*commits[-1]), "--prune")
    assert uid(shell, "a") == first


def test_a_prune_after_a_renamed_owner_warns_of_nothing(shell: Shell) -> None:
    apply(shell, file(OPS, "a", "b"))
    apply(shell, file("new", "a", "b"))
    assert apply(shell, file("new", "a"), "--prune") == ""


def test_a_rename_of_the_owner_is_reverted_beside_a_job_that_has_left(shell: Shell) -> None:
    for text in (file(OPS, "a", "b", "old"), file("new", "a", "b"), file(OPS, "a", "b")):
        apply(shell, text)
    assert set(owners(shell).values()) == {OPS}


def test_a_rename_of_the_owner_that_was_reverted_can_be_made_again_without_a_job(shell: Shell) -> None:
    for owner in (OPS, "new", OPS):
        apply(shell, file(owner, "a", "b"))
    assert "stay: b;" in apply(shell, file("new", "a"))
    assert owners(shell)["a"] == "new"


def test_an_export_ends_no_note_and_gets_none_on_what_it_has(shell: Shell) -> None:
    apply(shell, file(OPS, "[pools.db]\nsize = 1\n", job("a", more='pool = "db"\n'), "b"))
    apply(shell, file("new", job("a", more='pool = "db"\n')))
    for options in ((), ("--namespace", "default")):
        assert apply(shell, shell.ok("job", "export", *options)) == ""
    assert "stay: b;" in apply(shell, file("new", job("a", more='pool = "db"\n')))


def test_a_file_with_only_a_pool_gives_no_job_up(shell: Shell) -> None:
    for text in (file("", "a", "b"), file(DB, "a"), "[pools.db]\nsize = 1\n", file("", "a", "b")):
        apply(shell, text)
    assert owners(shell)["a"] == DB


def test_no_prune_is_offered_for_a_team_that_the_file_lacks(shell: Shell) -> None:
    apply(shell, file(OPS, "[namespaces.shop]\n", job("a", more='namespace = "shop"\n')))
    assert "--prune" not in apply(shell, file(OPS, "[namespaces.shop]\n"))


def test_the_owner_of_a_schedule_that_level_6_has_stored_as_a_list_can_be_renamed(shell: Shell) -> None:
    for owner, hours in (OPS, "22-23,0-6"), ("new", "22-6"):
        apply(shell, file(owner, job("a").replace("0 1 ", f"0 {hours} ")))
    assert owners(shell) == {"a": "new"}


def test_a_file_whose_jobs_all_stay_still_changes_no_pool_of_their_owner(shell: Shell) -> None:
    apply(shell, file("", "[pools.db]\nsize = 1\n", "a"))
    apply(shell, file(DB, "[pools.db]\nsize = 1\n", "a", "b"))
    for verb in ("plan", "apply"):
        assert (
            "belongs to the owner db.git"
            in shell(verb, "-f", "-", stdin=file("", "[pools.db]\nsize = 2\n", "a")).stderr
        )


def test_a_job_that_the_other_repository_took_back_is_named_when_it_leaves(shell: Shell) -> None:
    for text in (file(OPS, "a"), file(DB, "a"), file(OPS, "a"), file(OPS, "a")):
        apply(shell, text, "--prune")
    assert "runs on with the owner ops.git" in apply(shell, file(DB), "--prune")


def test_a_blocked_rename_names_the_job_that_it_removes(shell: Shell) -> None:
    apply(shell, file(OPS, "a", "b"))
    apply(shell, file("new", "a"))
    apply(shell, file(OPS, "a", "b"), "--take-over")
    assert "stay: b;" in apply(shell, file("new", "a"))
