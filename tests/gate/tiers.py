"""A plugin of pytest that selects tests by what they need. docs/testing.md describes the tiers."""

from __future__ import annotations

import functools
import os
import re
import subprocess
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

from tests.gate.cost_file import SLOW, read_costs
from tests.gate.pure_packages import is_measured

DEFAULT = "default"
#: Tier -> what its tests need. Each tier is a marker too. A test with several is in the first of them.
TIERS = {
    "root": "needs root, and programs such as systemd, podman or PostgreSQL",
    "browser": "needs Chromium",
    "lint": "runs a linter, a type checker or another tool on the project's files",
    DEFAULT: "needs Python alone; a test has this marker only if it starts processes all the same",
    "processes": "starts nodes or other processes",
}
#: The tests of these folders need no marker.
FOLDERS = {"tests/e2e/": "processes"}
EXHAUSTIVE = "exhaustive"
#: The line that gives all tests of a module a tier other than the default.
_MODULE_TIER = re.compile(
    rb"^pytestmark = \[?(pytest\.mark\.(root|browser|lint|processes)|\*?IN_A_BROWSER)\b", re.MULTILINE
)


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("peercron")
    group.addoption(
        "--tier",
        action="append",
        choices=[*TIERS, "all"],
        help="run the tests of this tier; may be repeated (default: all tiers of the paths given, else only `default`)",
    )
    group.addoption("--exhaustive", action="store_true", help="also run the further seeds and the full sizes")
    group.addoption("--only-exhaustive", action="store_true", help="run nothing but those")
    group.addoption("--list-files", type=Path, metavar="FOLDER", help="list the files of each tier in this folder")


def pytest_configure(config: pytest.Config) -> None:
    for tier, need in TIERS.items():
        config.addinivalue_line("markers", f"{tier}: {need}")
    config.addinivalue_line("markers", f"{EXHAUSTIVE}: too long for the gate, such as a further seed")
    config.addinivalue_line("markers", "alone: needs the processors for itself; the gate runs no other test beside it")
    config.addinivalue_line("markers", "long: takes about a minute or more, so with -n it begins before the others")
    config.addinivalue_line("markers", f"{SLOW}: is set by the file of the costs; the README's command leaves it out")
    config.addinivalue_line("markers", "pure: is set by the path; the gate runs the test under coverage")
    config.pluginmanager.register(DerivedMarkers(config.rootpath))
    config.pluginmanager.register(ProcessGuard())
    if worker := getattr(config, "workerinput", None):
        config.pluginmanager.register(LongTestsFirst(worker["workercount"]))
    if folder := config.getoption("list_files"):
        config.pluginmanager.register(FileLister(folder))


def marked_tier(item: pytest.Item) -> str:
    """Return the tier that the markers or the folder of a test give it, or "" if they give none."""
    marked = {marker.name for marker in item.iter_markers()}
    marked |= {tier for folder, tier in FOLDERS.items() if item.nodeid.startswith(folder)}
    return next((tier for tier in TIERS if tier in marked), "")


def tier_of(item: pytest.Item) -> str:
    return marked_tier(item) or DEFAULT


def _tiers(config: pytest.Config) -> list[str]:
    has_paths = config.args_source is pytest.Config.ArgsSource.ARGS
    return config.getoption("tier") or ["all" if has_paths else DEFAULT]


def has_other_tier(path: Path, config: pytest.Config) -> bool:
    """Return whether only the default tier runs, and the text of this module shows that it has no test of that tier."""
    if not path.match("test_*.py") or _tiers(config) != [DEFAULT]:
        return False
    text = path.read_bytes()
    is_marked = any(path.is_relative_to(config.rootpath / folder) for folder in FOLDERS) or _MODULE_TIER.search(text)
    return bool(is_marked) and b"mark.default" not in text


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    return has_other_tier(collection_path, config) or None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    tiers = _tiers(config)
    only = config.getoption("only_exhaustive")
    exhaustive = {True} if only else {False, config.getoption("exhaustive")}
    named = {argument.partition("::")[2] for argument in config.args}
    has_ordinary_case = {function_of(item.nodeid) for item in items if not item.get_closest_marker(EXHAUSTIVE)}

    def is_selected(item: pytest.Item) -> bool:
        function = function_of(item.nodeid)
        is_named = item.name in named or (function.partition("::")[2] in named and function not in has_ordinary_case)
        fits = bool(item.get_closest_marker(EXHAUSTIVE)) in exhaustive or (is_named and not only)
        return fits and ("all" in tiers or tier_of(item) in tiers)

    config.hook.pytest_deselected(items=[item for item in items if not is_selected(item)])
    items[:] = filter(is_selected, items)


def function_of(test: str) -> str:
    return test.partition("[")[0]


class DerivedMarkers:
    """Sets the markers `slow` and `pure`. A test with the marker of a tier is never slow, and neither is a new test."""

    def __init__(self, root: Path) -> None:
        self._slow = {cost.tests for cost in read_costs(root) if cost.kind == SLOW}

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        if function_of(item.nodeid) in self._slow and not marked_tier(item):
            item.add_marker(SLOW)
        if is_measured(item.nodeid):
            item.add_marker("pure")


class LongTestsFirst:
    """Lets each worker begin with long tests, so that the others need not wait for one of them at the end."""

    def __init__(self, workers: int) -> None:
        self._workers = workers

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        long = [item for item in items if item.get_closest_marker("long")]
        total, start = len(items), 0
        items[:] = [item for item in items if not item.get_closest_marker("long")]
        for worker in range(self._workers):
            items[start:start] = long[worker :: self._workers]
            start += (total - start) // (self._workers - worker)  # `--dist worksteal` divides the tests like this


class FileLister:
    """Lists the test files of each tier in TIER and TIER-alone, so that a step need not collect all tests again.

    The files with slow tests also stand in `slow`. Where the command line names single tests, so do the lists.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._files: dict[str, dict[str, None]] = {tier + ending: {} for tier in TIERS for ending in ("", "-alone")}
        self._files[SLOW] = {}

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.skipped:  # another Python may find tests of any tier in this module
            for files in self._files.values():
                files[report.nodeid] = None

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        in_part = {argument.partition("::")[0] for argument in session.config.args if "::" in argument}
        for item in session.items:
            ending = "-alone" if item.get_closest_marker("alone") else ""
            file = item.nodeid.partition("::")[0]
            for name in [tier_of(item) + ending, *([SLOW] if item.get_closest_marker(SLOW) else [])]:
                self._files[name][item.nodeid if file in in_part else file] = None
        self._folder.mkdir(parents=True, exist_ok=True)
        for name, files in self._files.items():
            (self._folder / name).write_text("".join(f"{file}\n" for file in files), encoding="utf-8")


class ProcessGuard:
    """Fails a test that starts a process and has no tier, so that the default tier stays quick and steady."""

    def __init__(self) -> None:
        self._started: list[object] = []
        # An audit hook would see more ways to start a process, but it slows down all tests.
        os.register_at_fork(before=lambda: self._started.append("a fork"))
        start = subprocess.Popen.__init__

        @functools.wraps(start)
        def noted(process: subprocess.Popen[bytes], args: object, *more: Any, **options: Any) -> None:
            self._started.append(args)
            start(process, args, *more, **options)

        subprocess.Popen.__init__ = noted

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_setup(self) -> Generator[None, None, None]:
        self._started.clear()
        return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, None, None]:
        yield
        if self._started and not marked_tier(item):
            pytest.fail(f"the test starts a process ({self._started[0]}): mark it with `processes`", pytrace=False)
