"""The programs fit the present code, and hand over their figures."""

from __future__ import annotations

import re
import subprocess
import sys
from dataclasses import replace

import pytest

from benchmarks.suite import programs
from benchmarks.suite.measurements import MEASUREMENTS, Measurement
from benchmarks.support.cluster import THIS_CHECKOUT, BenchmarkFailed
from tests.benchmarks.invented_results import FIGURES, ORIGIN
from tests.style.docs_pages import PAGES

pytestmark = pytest.mark.processes


@pytest.fixture(autouse=True)
def _no_wait_for_the_load(monkeypatch):
    monkeypatch.setattr(programs, "busy_percent", lambda: 0.0)


def test_each_listed_program_can_be_imported():
    listed = re.findall(r"(?m)^\| `(benchmarks\.[\w.]+)`", PAGES["docs/benchmark-programs.md"])
    assert {each.command.split()[0] for each in MEASUREMENTS} <= set(listed)
    modules = [name + ".__main__" * (THIS_CHECKOUT / name.replace(".", "/")).is_dir() for name in listed]
    subprocess.run([sys.executable, "-c", f"import {', '.join(modules)}"], cwd=THIS_CHECKOUT, check=True)


def test_a_real_program_hands_over_its_figures_whatever_the_variables_of_the_user(tmp_path, monkeypatch):
    monkeypatch.setenv("PEERCRON_PROFILE", "unknown")
    (steady,) = (each for each in MEASUREMENTS if each.name == "steady-command")
    result = programs.measure(steady, replace(ORIGIN, tiny=True), tmp_path / "log")
    assert (result.status, result.figures.keys()) == (0, FIGURES[steady.name].keys())


@pytest.mark.parametrize(
    ("command", "seconds", "reason"),
    [("platform", 60, "without figures"), ("timeit __import__('time').sleep(9)", 0, "not ended")],
)
def test_a_program_without_figures_in_time_has_failed(command, seconds, reason, tmp_path, monkeypatch):
    monkeypatch.setattr(programs, "CLEAN_UP_S", 0)
    with pytest.raises(BenchmarkFailed, match=reason):
        programs.measure(Measurement("m", command, "", "", seconds), ORIGIN, tmp_path / "log")
