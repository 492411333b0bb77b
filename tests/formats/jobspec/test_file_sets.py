"""Several job files and directories become one document, and each problem names its file and line."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from peercron.errors import ConfigError, Problem
from peercron.formats.jobspec import file_sets
from peercron.formats.jobspec.file_sets import open_file_set
from peercron.formats.jobspec.parse import read_document


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def write(path: str, *texts: str) -> None:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text("".join(texts))


def job(name: str, more: str = "") -> str:
    return f'[[jobs]]\nname = "{name}"\nevery = "1h"\nshell = "true"\n{more}'


def names(*paths: str) -> list[str]:
    return [definition.name for definition in read_document(open_file_set(paths).document).definitions]


def problems(*paths: str) -> list[str]:
    with pytest.raises(ConfigError) as raised:
        open_file_set(paths)
    return [str(problem) for problem in raised.value.problems]


def test_one_file_is_its_own_document() -> None:
    write("a.toml", '[defaults]\ntimeout = "1m"\n', job("a"))
    found = open_file_set(["a.toml", "./a.toml", "."])
    assert found.document is found.files[0].document
    assert found.origin("jobs[0].name") == (found.files[0], "jobs[0].name")


@pytest.mark.parametrize("owner", ['owner = "x"\n', 'owner = "y"\n', ""])
def test_each_file_gives_the_jobs_that_it_gives_alone(owner: str) -> None:
    defaults = '[defaults]\ntimeout = "1m"\nnamespace = "ops"\nenv = {A = "1"}\n'
    write("a.toml", 'owner = "x"\n', defaults, job("a", 'env = {B = "2"}\n'), job("b", 'owner = ""\n'))
    write("b.toml", owner, '[jobs.a]\nevery = "1h"\nshell = "true"\n')
    write("c.json", '[{"name": "c", "every": "1h", "shell": "true"}]')
    for paths in (["a.toml", "b.toml"], ["a.toml", "b.toml", "c.json"]):
        alone = [spec for path in paths for spec in read_document(open_file_set([path]).document).specs]
        assert list(read_document(open_file_set(paths).document).specs) == alone


def test_a_name_in_two_files_is_an_error_that_names_both() -> None:
    write("a.toml", job("x"), job("bär"))
    write("b.toml", '[defaults]\nnamespace = "default"\n', job("ba\u0308r"))
    assert problems(".") == ["b.toml:4: job ba\u0308r: name: must be unique; a.toml:6 has bär too"]


def test_a_problem_of_a_job_names_its_file_and_line() -> None:
    write("a.toml", job("a"))
    write("b.toml", job("b"), job("c", 'timeout = "soon"\n'))
    write("c.toml", '\n[jobs.d]\nevery = "1h"\n')
    found = open_file_set(["."])
    with pytest.raises(ConfigError) as raised:
        read_document(found.document)
    first, second = found.located(raised.value).problems
    assert str(first).startswith("b.toml:9: job c: timeout: ")
    assert str(second).startswith("c.toml:2: job d: ")
    assert found.origin("owner") is None


def test_the_heads_of_all_files_are_checked() -> None:
    write("a.toml", '[defaults]\ntimeout = "soon"\n', job("a"), job("b"))
    write("b.toml", 'owner = "x"\n[[job]]\nname = "c"\n')
    write("c.toml", "version = 2\njobs = 1\n")
    places = [text.split(": ")[:2] for text in problems(".")]
    assert places == [
        ["a.toml:2", "defaults.timeout"],
        ["b.toml:2", "job"],
        ["c.toml:1", "version"],
        ["c.toml:2", "jobs"],
    ]


def test_a_directory_includes_only_job_files() -> None:
    write("jobs/b.toml", job("b"))
    write("jobs/a/deep/A.TOML", job("a"))
    write("jobs/pyproject.toml", 'version = "3"\n[project]\nname = "shop"\n')
    write("jobs/env/pyvenv.cfg")
    left_out = ".git/x.toml .#b.toml #b.toml# b.toml~ b.toml.orig package.json env/x.toml node_modules/x.toml"
    for path in left_out.split():
        write(f"jobs/{path}", job("b"))
    write("elsewhere/c.toml", job("c"))
    os.symlink("../elsewhere/c.toml", "jobs/c.toml")
    os.symlink("b.toml", "jobs/again.toml")
    os.symlink("..", "jobs/loop")
    assert names("jobs") == ["a", "b", "c"]
    assert open_file_set(["jobs"]).skipped == [
        "jobs/loop: is a link to a folder",
        "jobs/pyproject.toml: has no key of a job file",
    ]


def test_a_path_without_job_files_is_an_error_beside_a_good_one() -> None:
    write("a.toml", job("a"))
    write("other/pyproject.toml", "[project]\n")
    os.mkdir("empty")
    found = problems("a.toml", "empty", "other", "mistyped")
    assert [text.split(";")[0] for text in found] == [
        "empty: has no job file",
        "other: has no job file",
        "mistyped: cannot be read: No such file or directory",
    ]


def test_a_directory_without_job_files_names_what_it_skipped() -> None:
    write("elsewhere/a.toml", job("a"))
    write("jobs/pyproject.toml", "[project]\n")
    os.symlink("../elsewhere", "jobs/link")
    (found,) = problems("jobs")
    assert found.split("; ")[2:] == [
        "skipped jobs/link: is a link to a folder",
        "skipped jobs/pyproject.toml: has no key of a job file",
    ]


@pytest.mark.parametrize("paths", [["jobs", "jobs/link"], ["jobs/link/", "jobs"], ["jobs", "elsewhere"]])
def test_a_link_to_a_named_folder_does_not_count_as_skipped(paths: list[str]) -> None:
    write("jobs/a.toml", job("a"))
    write("elsewhere/b.toml", job("b"))
    os.symlink("../elsewhere", "jobs/link")
    assert sorted(names(*paths)) == ["a", "b"]
    assert open_file_set(paths).skipped == []


def test_a_file_that_cannot_be_read_is_never_skipped() -> None:
    write("a.toml", job("a"))
    write("broken.toml", "[[jobs]\n")
    os.symlink("gone", "link.toml")
    os.symlink("loop.toml", "loop.toml")
    os.mkfifo("pipe.toml")
    assert [text.split(":")[0] for text in problems(".")] == ["broken.toml", "link.toml", "loop.toml", "pipe.toml"]


def test_a_folder_that_cannot_be_read_is_an_error() -> None:
    with pytest.raises(ConfigError, match="gone: cannot be read"):
        file_sets.toml_files("gone", print)


@pytest.mark.parametrize(
    ("module", "limit", "value", "message"),
    [
        (file_sets, "FILES_MAX", 1, "at most 1 job files"),
        (file_sets, "FILE_BYTES_MAX", 400, "at most 400 bytes of job files"),
        (file_sets, "FILE_BYTES_MAX", 800, "the [defaults] of all files must have at most 800 bytes"),
        (file_sets, "ENTRIES_MAX", 1, "at most 1 files and folders"),
    ],
)
def test_limits_are_named(
    monkeypatch: pytest.MonkeyPatch, module: object, limit: str, value: int, message: str
) -> None:
    write("a.toml", f'[defaults]\nenv = {{A = "{"x" * 300}"}}\n', job("a"), job("b"), job("c"))
    write("b.toml", job("d"))
    monkeypatch.setattr(module, limit, value)
    assert message in problems(".")[0]


def test_a_request_with_prune_names_each_owner_once() -> None:
    for name, owner in zip("abcd", ("web", "db", "web", "mail"), strict=True):
        write(f"{name}.toml", f'owner = "{owner}"\n', job(name))
    heads = [open_file_set(paths).document_to_prune() for paths in (["a.toml"], ["a.toml", "c.toml"], ["."])]
    owners = [(head["owner"], head.get("more_owners")) for head in heads]
    assert owners == [("web", None), ("web", None), ("web", ["db", "mail"])]


def test_prune_names_the_file_that_has_jobs_but_no_owner() -> None:
    write("a.toml", 'owner = "web"\n', job("a"))
    write("b.toml", job("b"))
    write("c.toml", '[[pools]]\nname = "db"\nsize = 1\n')
    with pytest.raises(ConfigError) as raised:
        open_file_set(["."]).document_to_prune()
    (problem,) = map(str, raised.value.problems)
    assert "b.toml" in problem
    assert "required with prune" in problem


def test_programs_get_the_file_before_a_key_path_only_if_there_are_several() -> None:
    write("a.toml", job("a"))
    write("b.toml", job("b"))
    error = ConfigError([Problem("jobs[1].every", "bad"), Problem("prune", "bad")])
    named = open_file_set(["a.toml", "b.toml"]).with_file_names(error)
    assert [problem.path for problem in named.problems] == ["b.toml: jobs[0].every", "prune"]
    assert open_file_set(["a.toml"]).with_file_names(error).problems == error.problems


@pytest.mark.parametrize(
    ("heads", "more_owners"),
    [(["web"], None), (["web", "web"], None), (["web", "db"], ["web", "db"]), (["", "db"], ["db"])],
)
def test_files_name_their_owners_without_prune_too(heads: list[str], more_owners: list[str] | None) -> None:
    for number, owner in enumerate(heads):
        write(f"{number}.toml", f'owner = "{owner}"\n' * bool(owner), job(f"j{number}"))
    assert open_file_set(["."]).document_to_send(prune=False).get("more_owners") == more_owners
