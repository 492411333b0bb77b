"""A plugin of pytest that appends the outcome of each test to a file, and a reader of such files."""

from __future__ import annotations

import json
import os
from collections.abc import Generator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.gate.processor_time import used_s
from tests.gate.tiers import marked_tier

#: The reason of a failure has at most this many characters.
REASON_CHARS_MAX = 3_000


@dataclass(frozen=True, slots=True)
class Result:
    #: The id of a test, or the path of a module that was skipped or could not be imported.
    test: str
    #: "passed", "failed" or "skipped".
    outcome: str
    #: Why the test was skipped, or where and why it has failed.
    reason: str = ""
    seconds: float = 0.0
    #: The processor time of the test and of the processes that it has started.
    cpu_s: float = 0.0
    #: The tier that the markers or the folder of the test give it, or "".
    tier: str = ""
    #: The number of tests that pytest has run at a time.
    workers: int = 1


def read_results(path: Path) -> list[Result]:
    """Return the results in a file, oldest first. A test that was repeated has two."""
    return [Result(**json.loads(line)) for line in path.read_text(encoding="utf-8").splitlines()]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.getgroup("peercron").addoption("--results", type=Path, help="append the outcome of each test to this file")


def pytest_configure(config: pytest.Config) -> None:
    # Some tests run pytest themselves. That run must not get the options of this one.
    os.environ.pop("PYTEST_ADDOPTS", None)
    path = config.getoption("results")
    if path or getattr(config, "workerinput", {}).get("is_recorded"):
        config.pluginmanager.register(Meter())
    if path and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(path, config.getoption("numprocesses", None) or 1))


class Meter:
    """Adds the processor time and the tier of a test to the report of its tear-down."""

    def __init__(self) -> None:
        self._before_s = 0.0

    def pytest_collection_finish(self) -> None:
        self._before_s = used_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if report.when == "teardown":
            now_s = used_s()
            report.cpu_s = round(max(now_s - self._before_s, 0), 2)
            report.tier = marked_tier(item)
            self._before_s = now_s
        return report


class Recorder:
    """Writes one result for each test, from the reports of its set-up, call and tear-down."""

    def __init__(self, path: Path, workers: int) -> None:
        self._path, self._workers = path, workers
        self._reports: dict[str, list[pytest.TestReport]] = {}
        path.touch()

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: Any) -> None:
        node.workerinput["is_recorded"] = True  # a worker of xdist does not get PYTEST_ADDOPTS

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self._write(Result(report.nodeid, report.outcome, _reason(report)))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reports.setdefault(report.nodeid, []).append(report)
        if report.when in ("setup", "call"):
            return
        # This is the tear-down, or the process of the test has crashed.
        reports = self._reports.pop(report.nodeid)
        worst = max(reports, key=lambda each: (each.failed, each.skipped))
        seconds = round(sum(each.duration for each in reports), 4)
        measured = {"cpu_s": getattr(report, "cpu_s", 0.0), "tier": getattr(report, "tier", "")}
        self._write(Result(report.nodeid, worst.outcome, _reason(worst), seconds, workers=self._workers, **measured))

    def _write(self, result: Result) -> None:
        with self._path.open("a", encoding="utf-8") as file:
            file.write(json.dumps(asdict(result)) + "\n")


def _reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    if isinstance(report.longrepr, tuple):
        return report.longrepr[2].removeprefix("Skipped: ")
    crash = getattr(report.longrepr, "reprcrash", None)
    text = f"{Path(crash.path).name}:{crash.lineno}: {crash.message}" if crash else str(report.longrepr or "")
    return text[:REASON_CHARS_MAX]
