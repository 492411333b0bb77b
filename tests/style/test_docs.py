"""README.md and docs/ are valid and complete.

Commands, job files, code, links and file names in these pages are right. The pages describe all commands, settings,
routes, metrics and keys of jobs.toml.
"""

from __future__ import annotations

import ast
import re
import shlex
import tomllib
import typing
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import msgspec
import pytest

from benchmarks.suite.page import README_BEGIN, README_END
from peercron.cli.root import cli
from peercron.core import limits
from peercron.core.model.alerts import ProblemKind
from peercron.execution import constants as execution_limits
from peercron.formats.jobspec.inner_tables import Table
from peercron.formats.jobspec.keys import split_annotation
from peercron.formats.jobspec.parse import read_document
from peercron.formats.jobspec.schema import DOCUMENT_KEYS, TASK_KEYS, JobTable
from peercron.formats.jobspec.scripts import insert_script_files
from peercron.http_api.app import BODY_BYTES_MAX
from peercron.system.config import settings
from tests.style.docs_pages import PAGES, code_blocks
from tests.style.project_tools import ROOT
from tests.style.write_reference import pages

#: A row of a table in docs/reference/job-keys.md: | `key` | type | default | example | meaning |
_KEY_ROW = re.compile(r"^\| `([a-z][\w.]*)` \|[^|\n]*\|([^|\n]*)\|([^|\n]*)\|[^|\n]*\|$", re.MULTILINE)
_CODE_SPAN = re.compile(r"`([^`]+)`")
#: A path such as `peercron/core/limits.py`, `tests/sim` or `peercron/http_api/routes/*.py`.
_PROJECT_PATH = re.compile(r"^(?:peercron|tests|benchmarks|deploy)/[\w./*-]*$")
#: A program of the project, such as `python -m tests.e2e.soak` or `tests.e2e.soak --minutes 3`.
_MODULE = re.compile(r"(?:python -m |`)((?:tests|benchmarks)\b[\w.]*)(?![\w./])")
#: A row of a table in docs/reference/limits.md: | what | 1,000 |
_LIMIT_ROW = re.compile(r"^\| ([^|]+) \| ([\d,]+(?: [A-Za-z]+)?) \|$", re.MULTILINE)
_LINK = re.compile(r"\]\((?!https?://)([^)#]*)(?:#([^)]*))?\)")


def peercron_calls(page: str) -> list[str]:
    """Return one string for each call of peercron in the shell blocks of a page: the arguments of the call."""
    entered = [command for block in code_blocks(page) for command, _ in block.transcript]
    texts = [block.text for block in code_blocks(page, "sh")] + entered
    lines = "\n".join(texts).replace("\\\n", " ").splitlines()
    found = (_arguments(words) for line in lines for words in _simple_commands(line))
    return [shlex.join(arguments) for arguments in found if arguments is not None]


def _simple_commands(line: str) -> Iterator[list[str]]:
    """Yield the words of each simple command in a shell line, without the comment."""
    tokens = shlex.shlex(line, posix=True, punctuation_chars=True)
    tokens.whitespace_split = True
    words: list[str] = []
    for token in tokens:
        if not token or not set(token) <= set("();<>|&"):
            words.append(token)
            continue
        yield words[:-1] if ">" in token and words[-1:] == ["2"] else words
        words = []
    yield words


def _arguments(words: list[str]) -> list[str] | None:
    """Return the arguments of a command that calls peercron; None for any other."""
    while words and (words[0] in ("sudo", "until") or "=" in words[0]):
        words = words[1:]
    names = [Path(word).name for word in words[:3]]
    if names[:1] == ["peercron"]:
        return words[1:]
    return words[3:] if names[1:] == ["-m", "peercron"] else None


def set_up_commands() -> dict[str, str]:
    """Return first line -> other lines, for each code block of the README that creates the checkout's `.venv`."""
    blocks = [block.text.strip() for block in code_blocks("README.md", "sh") if "-m venv .venv" in block.text]
    return {block.splitlines()[0]: "\n".join(block.splitlines()[1:]) for block in blocks}


def test_two_commands_set_up_a_fresh_machine() -> None:
    run_demo, run_tests = set_up_commands().items()
    assert run_demo[0].startswith("# run the demo")
    assert " -m peercron demo" in run_demo[1]
    assert run_tests[0] == "# run the tests"
    assert " -m pytest" in run_tests[1]


@pytest.mark.parametrize(("page", "call"), [(page, call) for page in PAGES for call in peercron_calls(page)])
def test_the_command_line_accepts_every_call_in_the_docs(
    page: str, call: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    words = shlex.split(call)
    for word in words:
        if re.fullmatch(r"[\w-]+\.\w+", word):
            Path(word).write_text("true\n")  # some arguments must be files with content
    command: click.Command = cli
    context = click.Context(cli, **cli.context_settings)
    if any(words[0] in option.opts for option in cli.params):
        _, words, _ = cli.make_parser(context).parse_args(words)
    while isinstance(command, click.Group) and words and not words[0].startswith("-"):
        found = command.get_command(context, words[0])
        assert found is not None, f"there is no {words[0]}"
        command, words = found, words[1:]
    if command is cli:  # options without a command start a node
        command = cli.get_command(context, "node") or cli
    # This only parses the arguments. A wrong flag or a missing argument raises an error.
    with command.make_context(page, words):
        pass


@pytest.mark.parametrize("page", PAGES)
def test_every_job_file_is_valid(page: str, tmp_path: Path) -> None:
    for block in code_blocks(page, "python"):
        if block.file_name:
            (tmp_path / Path(block.file_name).name).write_text(block.text, encoding="utf-8")
    documents = [tomllib.loads(block.text) for block in code_blocks(page, "toml")]
    for document in documents:
        if "jobs" in document:
            assert not insert_script_files(document, str(tmp_path))
            assert read_document(document).specs


@pytest.mark.parametrize("page", PAGES)
def test_python_code_compiles(page: str) -> None:
    for block in code_blocks(page, "python"):
        compile(block.text, page, "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)


@pytest.mark.parametrize("page", PAGES)
def test_every_link_leads_to_a_file_and_a_heading(page: str) -> None:
    folder = (ROOT / page).parent
    prose = PAGES[page]
    for block in code_blocks(page, "python"):  # `Endpoint[In, Out](...)` looks like a link
        prose = prose.replace(block.text, "")
    for path, anchor in _LINK.findall(prose):
        target = (folder / path).resolve() if path else ROOT / page
        assert target.exists(), path
        if anchor:
            assert anchor in _anchors(target.read_text(encoding="utf-8")), f"{path}#{anchor}"


def _anchors(text: str) -> set[str]:
    """Return the anchors that GitHub gives to the headings of a page."""
    headings = re.findall(r"^#+ (.*)$", text, re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_the_two_indexes_link_to_every_page() -> None:
    """The web view of a repository has no menu."""
    indexes = PAGES["docs/index.md"] + PAGES["docs/reference.md"]
    pages = [page.removeprefix("docs/") for page in PAGES if page not in ("README.md", "docs/index.md")]
    assert [page for page in pages if f"]({page})" not in indexes] == []


def test_every_page_that_the_product_names_exists() -> None:
    folders = ("peercron", "deploy", "benchmarks", ".ci")
    files = [path for folder in folders for path in (ROOT / folder).rglob("*") if path.is_file()]
    texts = [path.read_text(errors="replace") for path in files if path.suffix != ".pyc"]
    for page, anchor in {found for text in texts for found in re.findall(r"(docs/[\w/-]+\.md)(?:#([\w-]+))?", text)}:
        assert anchor in {"", *_anchors(PAGES[page])}, page


@pytest.mark.parametrize("page", sorted(PAGES.keys() - {"docs/changes.md", "docs/upgrade.md", "docs/benchmarks.md"}))
def test_only_the_pages_on_upgrades_changes_and_figures_name_releases(page: str) -> None:
    assert re.findall(r"(?<![\w./])0\.[1-9]\.0(?![.\d])|[Rr]eleases? (?:before )?0\.\d", PAGES[page]) == []


@pytest.mark.parametrize("page", PAGES)
def test_every_named_file_of_the_project_exists(page: str) -> None:
    named = {path for span in _CODE_SPAN.findall(PAGES[page]) for path in _PROJECT_PATH.findall(span)}
    assert [path for path in sorted(named) if not any(ROOT.glob(path))] == []


@pytest.mark.parametrize("page", PAGES)
def test_every_named_module_of_the_project_exists(page: str) -> None:
    modules = [name.replace(".", "/") for name in _MODULE.findall(PAGES[page])]
    assert [name for name in modules if not (ROOT / name).is_dir() and not (ROOT / f"{name}.py").is_file()] == []


def test_the_headline_of_the_readme_is_the_measured_figure() -> None:
    killed = re.search(r"\(KILL\) \| \d+ \| [\d.]+ \| ([\d.]+) \| ([\d.]+) \|", PAGES["docs/benchmarks.md"])
    assert killed is not None
    middle, high = (f"{float(figure):.0f} ms" for figure in killed.groups())
    assert f"{middle} (median), {high} (95th percentile)" in " ".join(PAGES["README.md"].split())


def test_the_marked_figures_of_the_readme_are_those_of_the_benchmarks() -> None:
    """If this test fails, run `python -m benchmarks --render`."""
    marked = PAGES["README.md"].partition(README_BEGIN)[2].partition(README_END)[0]
    blocks = marked.replace("](docs/benchmarks.md#", "](#").split("\n\n")
    assert [block for block in blocks if block not in PAGES["docs/benchmarks.md"]] == []


def test_the_described_limits_are_those_of_the_code() -> None:
    rows = dict(_LIMIT_ROW.findall(PAGES["docs/reference/limits.md"]))
    assert rows == {what: _shown(most) for what, most in LIMITS.items()}


def _shown(limit: int | str) -> str:
    return f"{limit:,}" if isinstance(limit, int) else limit


def _bytes(size: int) -> str:
    """Return a size in the form that README.md and docs/ use."""
    for unit, name in ((1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")):
        if size % unit == 0:
            return f"{size // unit} {name}"
    return f"{size} bytes"


#: Row in the tables of limits in docs/reference/limits.md -> the limit.
LIMITS: dict[str, int | str] = {
    "members": limits.MEMBERS_MAX,
    "[workers](../workers.md)": limits.WORKERS_MAX,
    "jobs": limits.JOBS_MAX,
    "jobs in one file": limits.JOBS_PER_FILE_MAX,
    "shortest `every`": f"{limits.EVERY_MS_MIN} ms",
    "longest `timeout`": f"{limits.TIMEOUT_MS_MAX // 86_400_000} days",
    "attempts of one run; the run ends with the last one": limits.ATTEMPTS_MAX,
    "attempts at a time on one node (`runs_max`); further ones wait or go to other nodes": limits.NODE_RUNS_MAX,
    "ended attempts on one node whose processes live on": execution_limits.BACKGROUND_MAX,
    "unfinished runs of one job; see [overlap](../retries.md#overlap)": limits.LIVE_RUNS_PER_JOB_MAX,
    "unfinished flows that one job has begun": limits.LIVE_FLOWS_PER_JOB_MAX,
    "waiting runs of one job; further requests are refused, and `queue_all` skips slots": limits.QUEUED_SLOTS_MAX,
    "size of a task: its `shell`, `script` or `command` with its variables, or an HTTP body with its headers": (
        _bytes(limits.ARGUMENT_BYTES_MAX)
    ),
    "redirects of an [HTTP job](http-job-rules.md); at a further one the attempt fails": (
        execution_limits.HTTP_REDIRECTS_MAX
    ),
    "size of an answer that `http.expect.json` checks; with a larger one the attempt fails": (
        _bytes(execution_limits.HTTP_JSON_BYTES_MAX)
    ),
    "variables in `env`": limits.ENV_ENTRIES_MAX,
    "params of a run": limits.PARAMS_MAX,
    "size of a webhook's body": _bytes(limits.PAYLOAD_BYTES_MAX),
    "size of all stored webhook bodies; those of ended runs are dropped to make room": _bytes(
        limits.PAYLOADS_BYTES_MAX
    ),
    "size of a checkpoint": _bytes(limits.CHECKPOINT_BYTES_MAX),
    "jobs with health checks": limits.CHECKED_JOBS_MAX,
    "jobs that name the same job in `after`": limits.FOLLOWERS_MAX,
    "size of a step's result": _bytes(limits.RESULT_BYTES_MAX),
    "size of all results of a flow": _bytes(limits.RESULTS_PER_FLOW_BYTES_MAX),
    "keys of the shared state": limits.KEYS_MAX,
    "size of a key of the shared state": _bytes(limits.KEY_BYTES_MAX),
    "size of a queue item for a command or a Python job": _bytes(limits.ITEM_VARIABLE_BYTES_MAX),
    "the same for a binary item": _bytes(limits.ITEM_VARIABLE_BYTES_MAX // 4 * 3),
    "size of a value of the shared state, or of a queue item": _bytes(
        max(limits.VALUE_BYTES_MAX, limits.ITEM_BYTES_MAX)
    ),
    "queues": limits.QUEUES_MAX,
    "queue items": limits.ITEMS_MAX,
    "size of all queue items": _bytes(limits.ITEMS_BYTES_MAX),
    "locks that are held or waited for": limits.LOCKS_MAX,
    "requests that wait for one lock": limits.LOCK_WAITERS_MAX,
    "permits of a semaphore": limits.PERMITS_MAX,
    "access tokens": limits.TOKENS_MAX,
    "calendars": limits.CALENDARS_MAX,
    "channels": limits.CHANNELS_MAX,
    "pools": limits.POOLS_MAX,
    "namespaces with settings": limits.NAMESPACES_MAX,
    "groups, pools or channels that one namespace lists": limits.NAMESPACE_ENTRIES_MAX,
    "scopes like `jobs@shop` in one token": limits.CONFINED_SCOPES_MAX,
    "size of a request, other than a snapshot, a job file or a webhook call": _bytes(BODY_BYTES_MAX),
    "size of a snapshot to restore": _bytes(limits.RESTORE_BYTES_MAX),
    "ended runs of one job, with all their details": limits.RUNS_KEPT_PER_JOB,
    "ended runs of all jobs, with all their details; each job has an equal share": _bytes(limits.RUNS_KEPT_BYTES),
    "ledger entries of one job": limits.LEDGER_KEPT_PER_JOB,
    "ledger entries of all jobs; each job has an equal share": limits.LEDGER_KEPT,
    "ended flows of one job": limits.FLOWS_KEPT_PER_JOB,
    "ended flows of all jobs; each job has an equal share": _bytes(limits.FLOWS_KEPT_BYTES),
    "runs that `GET /v1/runs` lists without `job`": limits.RECENT_RUNS_KEPT,
    "deleted jobs that can [return](file-rules.md#deleted-jobs)": limits.RETURNABLE_JOBS_MAX,
    "size of the deleted jobs that can return": _bytes(limits.RETURNABLE_JOBS_BYTES),
    "deleted jobs that can no longer return, but whose runs can still be read": limits.DELETED_JOBS_KEPT,
    "events on each member": limits.EVENTS_KEPT,
    "changes of the shared state that a resumed watch can still get": limits.CHANGES_KEPT,
    "size of the changes that a resumed watch can still get": _bytes(limits.CHANGES_KEPT_BYTES),
    "output on each node (`output_max`); the job with the most output loses some first": _bytes(
        settings.OUTPUT_BYTES_MAX
    ),
    "last bytes of each attempt's output, of which every member has a copy": _bytes(limits.OUTPUT_TAIL_BYTES_MAX),
    "copies of other nodes' outputs, on each member": _bytes(settings.OUTPUT_BYTES_MAX),
}


def test_the_reference_is_up_to_date() -> None:
    """If this test fails, run `python -m tests.style.write_reference`."""
    assert [page for page, text in pages().items() if PAGES[page] != text] == []


def keys_of(table: type[Table], path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield each key of a table of jobs.toml with its default. Keys of nested tables are included."""
    for field in msgspec.structs.fields(table):
        kinds = [kind for kind in _kinds(split_annotation(field.type)[0]) if kind is not type(None)]
        inner = [kind for kind in kinds if isinstance(kind, type) and issubclass(kind, Table)]
        key = f"{path}{field.encode_name}"
        if len(inner) < len(kinds):
            yield key, field.default
        for kind in inner:
            yield from keys_of(kind, f"{key}.")


def _kinds(annotation: Any) -> Iterator[Any]:
    """Yield the plain types of an annotation such as tuple[CheckTable, ...] | None."""
    if parts := typing.get_args(annotation):
        for part in parts:
            yield from _kinds(part)
    else:
        yield annotation


KEY_ROWS = _KEY_ROW.findall(PAGES["docs/reference/job-keys.md"])


def test_every_key_of_jobs_toml_is_described() -> None:
    described = {key for key, _, _ in KEY_ROWS}
    expected = {key for key, _ in keys_of(JobTable)} | set(DOCUMENT_KEYS)
    assert expected - described == set()
    assert described - expected == set(), "the docs have keys that the schema lacks"


def test_the_described_defaults_are_those_of_the_schema() -> None:
    described = {key: default for key, default, _ in KEY_ROWS}
    for key, default in keys_of(JobTable):
        if isinstance(default, str | int) and default != "" and "required" not in described[key]:
            shown = f'"{default}"' if isinstance(default, str) else str(default).lower()
            assert shown in described[key], key


@pytest.mark.parametrize(("key", "example"), [(key, example) for key, _, example in KEY_ROWS])
def test_the_example_of_a_key_is_valid(key: str, example: str, tmp_path: Path) -> None:
    given = tomllib.loads("\n".join(_CODE_SPAN.findall(example)))
    assert key.partition(".")[0] in given
    if given.keys() & set(DOCUMENT_KEYS) - {"owner"}:
        read_document(given)
    else:
        task = {} if given.keys() & set(TASK_KEYS) else {"shell": "true"}
        document = {"jobs": [{"name": "example"} | task | given]}
        (tmp_path / "report.py").write_text("print(1)")
        assert not insert_script_files(document, str(tmp_path))
        read_document(document)


def test_the_reference_lists_each_kind_of_problem_that_sends_alerts():
    lines = (ROOT / "docs/reference/alert-rules.md").read_text(encoding="utf-8").splitlines()
    first_cells = "".join(line.split("|")[1] for line in lines if line.startswith("|"))
    assert [kind for kind in ProblemKind if f"`{kind}`" not in first_cells] == []
