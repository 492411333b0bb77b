"""A short run of `python -m tests.e2e.calls_under_upgrades`, and its checks."""

import pytest

from tests.e2e.calls_under_upgrades import Events, run, violations

GOOD = "acknowledged 3 7 x\nran 3 7 x\nran 3 7 x\nresult 3 6 x\n"


@pytest.mark.timeout(300)
def test_each_acknowledged_call_runs_and_none_is_put_twice(tmp_path):
    assert run(tmp_path, calls=800, faults=6, seed=1)[1] == []


@pytest.mark.parametrize(
    ("lines", "count"),
    [
        (GOOD, 0),
        (GOOD + "ran 3 8 x\n", 1),
        (GOOD.replace("ran 3", "ran 4"), 1),
        (GOOD.replace("3 6", "3 5"), 1),
        (GOOD + "refused 5 Busy x\nran 5 9 x\n", 1),
    ],
)
def test_the_checks_find_each_wrong_outcome(tmp_path, lines, count):
    (tmp_path / "events").write_text(lines)
    assert len(violations(Events(tmp_path / "events"))) == count
