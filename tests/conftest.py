"""Fixtures for all tests."""

from __future__ import annotations

import compileall
import gc
import importlib
import logging
import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import hypothesis
import pytest

from peercron.client import application
from peercron.jobs import class_loader, definition_checks
from tests.gate.tiers import has_other_tier
from tests.idle_time import idle_time, loop_of_test  # noqa: F401 - fixtures
from tests.old_click import separate_the_streams
from tests.open_resources import AFTER_TEST
from tests.without_scrypt import lose_scrypt  # noqa: F401 - a fixture

TESTS = Path(__file__).parent
#: The folder of a node's log is at most this far below that of its test.
LOG_DEPTH_MAX = 5

separate_the_streams()

# With PYTHONDONTWRITEBYTECODE, `doctor` would have one finding more in each test.
compileall.compile_file(TESTS.parent / "peercron/doctor/node/bytecode.py", quiet=2)

# Each run tries the same examples. A single example has no time limit, because the machine may be busy.
hypothesis.settings.register_profile("repeatable", deadline=None, derandomize=True)
hypothesis.settings.load_profile("repeatable")

# The shell may have the address and the token of a real cluster. No test may use them.
for _name in list(os.environ):
    if _name.startswith("PEERCRON_") and not _name.startswith("PEERCRON_TEST_"):
        del os.environ[_name]

# A shell ignores these signals in a command that it starts in the background, and so would each process of a test.
for _signal in (signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
    if signal.getsignal(_signal) is signal.SIG_IGN:
        signal.signal(_signal, lambda *_: None)  # child processes do not inherit a handler


def pytest_collection(session: pytest.Session) -> None:
    """Stop the garbage collector, whose walks would take two fifths of the collection, and find next to nothing.

    With `-n`, let each worker import its share of the test modules first. Later every worker imports all modules, and
    finds them compiled in the bytecode cache. Otherwise each worker would compile all modules with rewritten
    assertions, which takes most of the time of an import.
    """
    gc.disable()
    worker, count = os.environ.get("PYTEST_XDIST_WORKER", ""), os.environ.get("PYTEST_XDIST_WORKER_COUNT", "")
    if not worker:
        return
    given = (Path(argument.partition("::")[0]).absolute() for argument in session.config.args)
    paths = {path for each in given for path in (each.rglob("test_*.py") if each.is_dir() else [each])}
    paths = {path for path in paths if not has_other_tier(path, session.config)}
    for path in sorted(paths)[int(worker.removeprefix("gw")) :: int(count)]:
        with suppress(Exception, pytest.skip.Exception):  # pytest will import the module again, and report that
            importlib.import_module(".".join(path.relative_to(TESTS.parent).with_suffix("").parts))


def pytest_collection_finish() -> None:
    """Take the modules and the collected tests out of the garbage collector's walks, which would stall later tests."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(20_000, 10, 10)
    gc.enable()


@pytest.fixture(autouse=True)
def _isolate(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Keep the tests of one process apart. This is one fixture, because each costs every test time."""
    # Nodes must not miss the decorated functions of other tests.
    monkeypatch.setattr(class_loader, "uncovered_jobs", list)
    monkeypatch.setattr(definition_checks, "RAISES", True)  # the main function of a class process switches it off
    root = logging.getLogger()
    level, handlers = root.level, root.handlers[:]
    with AFTER_TEST:
        yield
        monkeypatch.undo()  # first, because the test may have patched what a helper had patched before
    application._current = None  # a `Node` tells all clients of its program where their cluster is
    root.handlers[:] = handlers  # commands configure the log
    if root.level != level:
        root.setLevel(level)


@pytest.fixture
def tmp_path(tmp_path: Path) -> Iterator[Path]:
    """Free the reserves of the logs that a test has left. pytest keeps these folders, and each node takes 32 MiB."""
    yield tmp_path
    for folder, below, names in os.walk(tmp_path):
        if os.path.ismount(folder) or len(Path(folder).relative_to(tmp_path).parts) >= LOG_DEPTH_MAX:
            below.clear()
        for name in names if os.path.basename(folder) in ("log", "slices") else ():
            with suppress(OSError):
                if name.endswith(".log") and not (path := Path(folder, name)).is_symlink():
                    os.truncate(path, path.stat().st_size)
