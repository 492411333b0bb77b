"""The parts of a step do not flood an application, unless its code asks for more of them at a time."""

import sys

import pytest

from tests.e2e.applications import PATIENCE_S, ROOT, App, free_addresses

pytestmark = pytest.mark.timeout(2 * PATIENCE_S)


def at_a_time(folder, job, place):
    with App(folder / "peercron-data", PYTHONPATH=str(ROOT), PEERCRON_PEERS=free_addresses(1)[0]) as app:
        assert app.start(sys.executable, "-m", "tests.e2e.parts_app", job, place, cwd=folder).wait(PATIENCE_S) == 0
        return next(int(line.split()[0]) for line in app.log.splitlines() if line.endswith(" at a time"))


@pytest.mark.parametrize("place", ["inside", "outside"])
def test_two_parts_run_at_a_time_for_each_process_however_many_flows_there_are(tmp_path, place):
    assert at_a_time(tmp_path, "default", place) == 2


@pytest.mark.parametrize("job", ["explicit", "shards"])
def test_an_explicit_concurrency_decides_and_shards_start_together(tmp_path, job):
    assert at_a_time(tmp_path, job, "inside") == 6
