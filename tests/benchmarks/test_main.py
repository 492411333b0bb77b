"""`python -m benchmarks` goes on where it has stopped, and never mixes runs."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks import __main__ as command
from benchmarks.__main__ import NAMES, main
from benchmarks.suite import page, programs, results
from benchmarks.suite.measurements import MEASUREMENTS, package, program
from benchmarks.support.cluster import BenchmarkFailed
from tests.benchmarks.invented_results import result_of

PAGE, README, CODE = Path("docs/benchmarks.md"), Path("README.md"), Path("peercron/node.py")
RESULTS = Path("benchmarks/results/full")


class FakePrograms:
    def __init__(self):
        self.measured = []
        #: Name -> what happens in its next measurement: an error, or a function that returns the exit status.
        self.events = {}

    def measure(self, measurement, origin, log):
        self.measured.append(measurement.name)
        if isinstance(event := self.events.pop(measurement.name, lambda: 0), BaseException):
            raise event
        return result_of(measurement.name, origin, event())


@pytest.fixture(autouse=True)
def fake(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    PAGE.parent.mkdir()
    CODE.parent.mkdir()
    CODE.write_text("old")
    README.write_text(page.README_BEGIN + page.README_END)
    monkeypatch.setattr(command, "THIS_CHECKOUT", tmp_path)
    monkeypatch.setattr(command, "MEASUREMENTS", [replace(each, needs=()) for each in MEASUREMENTS])
    monkeypatch.setattr(programs, "measure", (fake := FakePrograms()).measure)
    return fake


def test_an_interrupted_run_goes_on(fake):
    fake.events[NAMES[2]] = KeyboardInterrupt()
    assert (main([]), main(["--render"]), PAGE.exists()) == (130, 1, False)
    assert main([]) == 0
    assert fake.measured == NAMES[:3] + NAMES[2:]
    assert all("20 ms (median)" in file.read_text() for file in (PAGE, README))


def test_a_failure_holds_up_only_the_page(fake):
    fake.events["cron"] = BenchmarkFailed("broken")
    assert (main([]), PAGE.exists(), main([])) == (1, False, 0)
    assert fake.measured == [*NAMES, "cron"]


def test_a_bad_result_is_shown_and_only_repeated_on_request(fake):
    fake.events["cron"] = lambda: 1
    assert (main([]), PAGE.exists(), main([]), main(["--again", "cron"])) == (1, True, 1, 0)
    assert fake.measured == [*NAMES, "cron"]


def test_changed_code_needs_a_whole_new_run_but_old_results_still_render(fake):
    assert main([]) == 0
    CODE.write_text("new")
    assert (main([]), main(["--again", "cron"]), main(["--render"]), main(["--again"])) == (1, 1, 0, 0)
    assert fake.measured == NAMES * 2


def test_new_bytecode_is_no_change():
    assert main(["cron"]) == 0
    Path("peercron/__pycache__").mkdir()
    Path("peercron/__pycache__/node.pyc").touch()
    assert main([]) == 0


def test_a_result_is_dropped_if_the_code_has_changed_meanwhile(fake):
    fake.events[NAMES[1]] = lambda: CODE.unlink() or 0
    assert main([]) == 1
    assert list(results.load(RESULTS, NAMES)) == NAMES[:1]


def test_a_foreign_or_damaged_result_is_not_rendered(capsys):
    assert main([]) == 0
    results.save(RESULTS, "cron", result_of("cron"))
    assert (main(["--render"]), "cannot mix" in capsys.readouterr().err) == (1, True)
    (RESULTS / "cron.json").write_text("[]")
    assert (main(["--render"]), "cannot read" in capsys.readouterr().err) == (1, True)


@pytest.mark.parametrize("arguments", [["--tiny"], ["--page", "scratch.md"], ["--check"]])
def test_a_trial_leaves_the_manual_alone(arguments):
    assert (main(arguments), PAGE.exists(), "median" in README.read_text()) == (0, False, False)


def test_all_that_is_lacking_is_named_before_anything_is_measured_or_deleted(fake, capsys):
    assert main(["cron"]) == 0
    command.MEASUREMENTS[-1] = replace(MEASUREMENTS[-1], needs=(program("absent-a", "get it"), package("absent_b")))
    assert (main(["--again"]), capsys.readouterr().err.count("absent")) == (1, 2)
    assert fake.measured == list(results.load(RESULTS, NAMES)) == ["cron"]
