"""All job modes keep their promises on clusters of two, three and five nodes while one node after another fails."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

# The jobs of a cluster start 15 processes a second, and each run must end before the next slot.
pytestmark = pytest.mark.alone
#: The clusters mostly wait, so this many run side by side.
AT_ONCE = 2
#: Case -> arguments of the program. In this order, the largest cluster runs beside the smallest.
CASES = {
    "five nodes": ("--nodes", "5"),
    "two nodes": ("--nodes", "2"),
    "three nodes": ("--nodes", "3"),
    "a leader that hangs": ("--nodes", "3", "--faults", "hung"),
}
CASE_S_MAX = 240


def run_case(case: str, folder: Path) -> tuple[int, str]:
    command = [sys.executable, "-m", "tests.e2e.modes_under_faults", "--seconds=0", f"--folder={folder}", *CASES[case]]
    with (
        (log := folder / "report.log").open("wb") as output,
        subprocess.Popen(command, cwd=Path(__file__).parents[2], stdout=output, stderr=output) as program,
    ):
        try:
            program.wait(CASE_S_MAX)
        except subprocess.TimeoutExpired:
            program.send_signal(signal.SIGINT)  # it then ends its nodes
    return program.returncode, log.read_text()


@pytest.fixture(scope="module")
def result_of(request, tmp_path_factory, worker_id) -> Iterator[Callable[[str], tuple[int, str]]]:
    """Begin all selected cases. With `-n`, other workers may get some of them, so each waits for its test."""
    if worker_id != "master":
        yield lambda case: run_case(case, tmp_path_factory.mktemp("modes"))
        return
    cases = [item.callspec.params["case"] for item in request.session.items if item.path == request.path]
    pool = ThreadPoolExecutor(AT_ONCE)
    runs = {case: pool.submit(run_case, case, tmp_path_factory.mktemp("modes")) for case in cases}
    yield lambda case: runs[case].result()
    pool.shutdown(cancel_futures=True)


@pytest.mark.parametrize("case", CASES)
def test_all_modes_keep_their_promises(result_of, case: str) -> None:
    code, report = result_of(case)
    print(report)
    assert code == 0, report
