"""If a crontab is imported again with another schedule or shell, its jobs keep their names."""

from __future__ import annotations

import pytest

from peercron.cli.jobs.crontab import Options, convert
from peercron.cli.jobs.crontab.reimport import Adoption, Source, adopt

SOURCE = Source("web1", "ann", "/home/ann/crontab")


def imported(*versions: str) -> Adoption:
    """Import several versions of a crontab, one after another. Return the result of the last import."""
    adoption = Adoption((), {}, (), ())
    for text in versions:
        rows = [job | {"key": f"default/{job['name']}", "owner": SOURCE.owner} for job in adoption.jobs]
        jobs = convert(text, Options("UTC", user=SOURCE.user, host=SOURCE.host)).jobs
        adoption = adopt(jobs, rows, SOURCE, SOURCE.owner)
    return adoption


def names(*versions: str) -> list[str]:
    return [job["name"] for job in imported(*versions).jobs]


def test_a_changed_schedule_or_shell_does_not_change_the_name() -> None:
    line = "0 1 * * * sync\n"
    for changed in ("0 2 * * * sync\n", f"SHELL=/bin/bash\n{line}"):
        assert names(line, changed) == names(line)
        assert imported(line, changed).gone == ()


@pytest.mark.parametrize("first", ["0 1 * * * sync\n", "0 1 * * * sync\n0 3 * * * sync\n"])
def test_no_two_jobs_get_the_same_name(first: str) -> None:
    found = names(first, "0 2 * * * sync\n", "0 2 * * * sync\nSHELL=/bin/bash\n0 1 * * * sync\n")
    assert len(set(found)) == 2
