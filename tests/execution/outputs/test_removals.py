"""The record of removed outputs tells a silent attempt from one whose file is gone."""

from peercron.execution.outputs.retention import JOBS_MAX, Removal, may_be_removed, read_removals, record_removals


def test_only_attempts_of_the_same_job_up_to_the_newest_removed_one_are_in_doubt(tmp_path):
    for token in (7, 5):
        record_removals(tmp_path / "output", [("a", Removal(token, token))])
    asked = [("a/1", 7), ("a/2", 8), ("b/1", 6)]
    assert [may_be_removed(tmp_path / "output", *attempt) for attempt in asked] == [True, False, False]


def test_a_job_that_no_longer_fits_stays_in_doubt(tmp_path):
    record_removals(tmp_path / "output", [(str(n), Removal(n, n)) for n in range(2 * JOBS_MAX)])
    assert len(read_removals(tmp_path / "output")) == JOBS_MAX + 1
    assert may_be_removed(tmp_path / "output", "5/1", 5)
