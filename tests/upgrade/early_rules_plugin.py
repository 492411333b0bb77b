"""A plugin of pytest that repeats tests with a rule switched on too early, and prints the first that fails for each."""

from __future__ import annotations

import pytest
from _pytest.runner import runtestprotocol

from tests.upgrade.rule_switches import Branch, switched

_NOTICED: dict[Branch, str] = {}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--early", action="append", default=[], help="a rule or a branch to switch on too early")


def pytest_runtest_protocol(item: pytest.Item) -> bool:
    with switched() as asked:
        has_passed = all(report.passed for report in runtestprotocol(item))
    for branch in sorted(asked - _NOTICED.keys()):
        if has_passed and str(branch) in item.config.getoption("early"):
            with switched(branch):
                has_failed = any(report.failed for report in runtestprotocol(item, log=False))
            # A test that merely cannot run twice has noticed nothing.
            if has_failed and all(report.passed for report in runtestprotocol(item, log=False)):
                _NOTICED[branch] = item.nodeid
    return True


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    for branch, test in _NOTICED.items():
        terminalreporter.write_line(f"noticed\t{branch}\t{test}")
