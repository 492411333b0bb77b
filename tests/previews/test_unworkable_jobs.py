"""A barrier that cannot open is refused."""

import pytest

from peercron.core.model.policies import Mode
from peercron.core.model.pools import Rate
from peercron.core.model.resources import DeclaredPool
from peercron.formats.jobspec.parse import JobSpec
from peercron.previews.job_files.job_file_resources import PlannedResources
from peercron.previews.unworkable_jobs import problems_of_job
from tests.core.builders import NOW, cluster, definition


def paths(state, **keys):
    return [each.path for each in problems_of_job(state, JobSpec(definition(**keys)), None, {"node": "a"}, NOW)]


@pytest.mark.parametrize(
    ("size", "rate", "count", "is_refused"),
    [(2, None, 0, True), (3, None, 0, False), (0, None, 0, False), (2, None, 2, False), (3, Rate(2, 1_000), 0, True)],
)
def test_a_pool_that_is_too_small_for_a_barrier_is_refused(size, rate, count, is_refused):
    state = PlannedResources([DeclaredPool("db", size, rate=rate)]).added_to(cluster("a", "b", "c"))
    assert paths(state, mode=Mode.PARALLEL, sync=True, pool="db", count=count) == ["sync"] * is_refused
