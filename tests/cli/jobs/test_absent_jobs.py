"""`plan` and `apply` refuse files that a job has left, and a job that moves to another repository stays there."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from peercron.client.blocking_connection import Connection
from peercron.errors import ConfigError, Problem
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


def refusal(shell: Shell, text: str, *options: str, path: str = "-") -> str:
    """Return why `plan` and `apply` refuse a file. They must agree, and change nothing."""
    index = shell.node.state.index
    results = [shell(verb, "-f", path, *options, stdin=text) for verb in ("plan", "apply")]
    assert [each.exit_code for each in results] == [2, 2], results[-1].output
    assert (results[0].stderr, shell.node.state.index) == (results[1].stderr, index)
    return " ".join(results[0].stderr.split())


def owners(shell: Shell) -> dict[str, str]:
    return {job.key.removeprefix("default/"): job.definition.owner for job in shell.node.state.jobs.values()}


def uid(shell: Shell, name: str) -> str:
    return shell.node.state.job_uids[f"default/{name}"]


@pytest.mark.parametrize("owner", ["", OPS])
def test_a_rename_is_refused_until_it_has_moved_from(shell: Shell, owner: str) -> None:
    apply(shell, file(owner, "bills"))
    first, renamed = uid(shell, "bills"), file(owner, job("invoices", "bills"))
    assert "so both would run" in (said := refusal(shell, renamed))
    assert apply(shell, renamed + re.findall('moved_from = "[^"]+"', said)[0]) == ""
    assert shell.node.state.job_uids == {"default/invoices": first}


@pytest.mark.parametrize("rest", [(), ("sales",)])
def test_a_removed_job_of_an_owner_needs_keep_each_time_or_prune(shell: Shell, rest: tuple[str, ...]) -> None:
    shell.ok("job", "add", "by-hand", "--shell", "true")
    apply(shell, file("other", "theirs"))
    apply(shell, file(OPS, "bills", *rest))
    for _ in range(2):
        assert "ops.git has jobs that are in none of these files: bills;" in refusal(shell, file(OPS, *rest))
        assert apply(shell, file(OPS, *rest), "--keep") == ""
    assert "cannot be combined" in refusal(shell, file(OPS, *rest), "--keep", "--prune")
    assert "bills;" in refusal(shell, file(OPS, *rest), "--take-over")
    apply(shell, file(OPS, *rest), "--prune")
    assert owners(shell).keys() == {"by-hand", "theirs", *rest}


def test_files_without_an_owner_are_applied_one_by_one(shell: Shell) -> None:
    for text in (job("bills"), job("sales"), job("north", "sales", 'params = {region = "north"}\n')):
        assert apply(shell, text) == ""


def test_two_jobs_with_one_task_need_keep_once(shell: Shell) -> None:
    apply(shell, job("bills"))
    assert shell.ok("plan", "-f", "-", "--keep", stdin=job("again", "bills")).endswith("apply -f - --keep\n")
    apply(shell, job("again", "bills"), "--keep")
    apply(shell, job("again", "bills"))
    assert owners(shell).keys() == {"bills", "again"}


@pytest.mark.parametrize("owner", [(), ("--owner", OPS)])
def test_a_rename_in_an_export_is_refused(shell: Shell, owner: tuple[str, ...]) -> None:
    shell.ok("job", "add", "bills", "--shell", "true")
    apply(shell, file(OPS, "sales"))
    assert "both would run" in refusal(shell, shell.ok("job", "export", *owner).replace('name = "', 'name = "new-'))


@both_ways
@pytest.mark.parametrize("before", ["", OPS])
def test_a_rename_together_with_that_of_the_owner_is_refused(shell: Shell, before: str, prune: tuple[str, ...]) -> None:
    apply(shell, file(before, "bills", "sales"))
    said = refusal(shell, file("new", "sales", job("invoices", "bills")), *prune)
    assert ("with only its owner changed" in said) == bool(before)
    apply(shell, file("new", "sales", "bills"), *prune)
    apply(shell, file("new", "sales", job("invoices", "bills", 'moved_from = "bills"\n')), *prune)
    assert owners(shell) == {"sales": "new", "invoices": "new"}


def test_other_owners_and_other_teams_may_have_the_same_task(shell: Shell) -> None:
    apply(shell, file("", "[namespaces.shop]\n", job("a", "sync", 'namespace = "shop"\n')))
    for text in (job("b", "sync"), file(OPS, job("c", "sync")), file(DB, job("d", "sync"))):
        apply(shell, text)


def test_an_export_of_some_jobs_of_an_owner_is_applied(shell: Shell) -> None:
    apply(shell, file(OPS, job("a", more='tags = ["t"]\n'), "b"))
    of_one_job = shell.node_does(_export(shell, "name=a"))
    for text in (shell.ok("job", "export", "--tag", "t"), of_one_job):
        assert shell.ok("apply", "-f", "-", stdin=text) == "applied: nothing to do\n"


async def _export(shell: Shell, query: str) -> str:
    async with aiohttp.request("GET", f"{shell.url}/v1/export?format=toml&{query}") as answer:
        return await answer.text()


def test_a_pruning_rename_without_moved_from_can_be_mended_later(shell: Shell) -> None:
    renamed = job("invoices", "bills", 'moved_from = "bills"\n')
    apply(shell, file(OPS, "bills"))
    first = uid(shell, "bills")
    apply(shell, file(OPS, job("invoices", "bills")), "--prune")
    assert "both would run" in refusal(shell, file(OPS, "bills"))
    apply(shell, file(OPS, "bills"), "--prune")
    assert apply(shell, file(OPS, renamed), "--prune") == ""
    assert shell.node.state.job_uids == {"default/invoices": first}


@both_ways
def test_moved_from_of_another_owner_is_refused_with_a_way_that_works(shell: Shell, prune: tuple[str, ...]) -> None:
    renamed = file(DB, job("invoices", "bills", 'moved_from = "bills"\n'))
    apply(shell, file(OPS, "bills"))
    first = uid(shell, "bills")
    assert "first apply the job as bills, with only its owner changed" in refusal(shell, renamed, *prune)
    apply(shell, file(DB, "bills"), *prune)
    assert apply(shell, renamed, *prune) == ""
    assert shell.node.state.job_uids == {"default/invoices": first}


def test_a_repeated_apply_is_not_refused_for_a_job_that_came_later(
    shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    def send() -> str:
        with monkeypatch.context() as patch:
            patch.setattr("peercron.client.idempotency.key_header", lambda method, path: {"Idempotency-Key": "same"})
            return shell.ok("apply", "-f", "-", stdin=file(OPS, "a"), PEERCRON_ADDR=f"{shell.url},{shell.url}")

    send()
    apply(shell, file(OPS, "a", "b"))
    assert "the first answer was lost" in send()


def test_keep_works_with_a_node_that_lacks_the_parameter(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    ask = Connection.ask

    def as_older_node(*args: Any, params: Any, **more: Any) -> Any:
        if "keep" in params:
            raise ConfigError([Problem("query.keep", "unknown parameter")])
        return ask(*args, params=params, **more)

    monkeypatch.setattr(Connection, "ask", as_older_node)
    apply(shell, file(OPS, "a"), "--keep")
    assert owners(shell) == {"a": OPS}


def test_a_swap_of_names_works_as_its_refusal_says(shell: Shell) -> None:
    apply(shell, file(OPS, "bills"))
    moved, other = job("invoices", "bills", 'moved_from = "bills"\n'), job("bills", "other")
    assert "remove it from moved_from" in shell("apply", "-f", "-", stdin=file(OPS, moved, other)).stderr
    apply(shell, file(OPS, moved))
    assert apply(shell, file(OPS, job("invoices", "bills"), other)) == ""


def test_an_emptied_file_of_a_folder_is_refused_without_prune(shell: Shell, tmp_path: Path) -> None:
    (folder := tmp_path / "jobs").mkdir()
    for name in "ab":
        (folder / f"{name}.toml").write_text(file(name, name))
    apply(shell, "", path=str(folder))
    (folder / "b.toml").write_text(file("b"))
    assert "b has jobs that are in none of these files: b;" in refusal(shell, "", path=str(folder))
    apply(shell, "", "--prune", path=str(folder))
    assert owners(shell) == {"a": "a"}


def test_an_export_of_two_owners_does_not_join_them(shell: Shell) -> None:
    apply(shell, file(OPS, "tidy"))
    apply(shell, file(DB, "vacuum"))
    assert apply(shell, shell.ok("job", "export")) == apply(shell, file(OPS, "tidy")) == ""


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
    apply(shell, file(OPS, *of_ops, "extra", "more"), "--prune")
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
    assert "sales: it stays with the owner new" in notes
    assert owners(shell) == {"bills": OPS, "sales": "new", "stock": "new"}


def test_a_job_moves_freely_between_files_that_are_applied_together(shell: Shell, tmp_path: Path) -> None:
    for holder in "aba":
        for name in "ab":
            (tmp_path / f"{name}.toml").write_text(file(name, name, *["backup"] * (name == holder)))
        assert apply(shell, "", "-f", str(tmp_path / "b.toml"), path=str(tmp_path / "a.toml")) == ""
        assert owners(shell)["backup"] == holder


def test_jobs_that_were_copied_one_by_one_stay(shell: Shell) -> None:
    for text in (file(OPS, "a", "b"), file(DB, "a"), file(DB, "a", "b"), file(OPS, "a", "b"), file(OPS)):
        apply(shell, text, "--prune")
    assert owners(shell) == {"a": DB, "b": DB}


def test_a_rename_of_the_owner_is_reverted_beside_a_job_that_has_left(shell: Shell) -> None:
    for text in (file(OPS, "a", "b", "old"), file("new", "a", "b"), file(OPS, "a", "b")):
        apply(shell, text, "--keep")
    assert set(owners(shell).values()) == {OPS}


def test_a_rename_of_the_owner_that_was_reverted_can_be_made_again_without_a_job(shell: Shell) -> None:
    for owner in (OPS, "new", OPS):
        apply(shell, file(owner, "a", "b"))
    apply(shell, file("new", "a"))
    assert owners(shell)["a"] == "new"


def test_a_file_with_only_a_pool_gives_no_job_up(shell: Shell) -> None:
    for text in (file("", "a", "b"), file(DB, "a"), "[pools.db]\nsize = 1\n", file("", "a", "b")):
        apply(shell, text)
    assert owners(shell)["a"] == DB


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
