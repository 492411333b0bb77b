"""The default limit of an application's parts acts like the key, and ends with the import that has declared it."""

from dataclasses import replace

import pytest

from peercron.core.commands.jobs import ApplyJobs, PutJob
from peercron.core.limits import LIVE_RUNS_PER_JOB_MAX
from peercron.core.model.policies import Concurrency
from tests.core.apply.flows.part_cluster import PartCluster
from tests.core.builders import finished, job

KEY = "default/convert"


def limited(most):
    cluster = PartCluster()
    cluster.do(ApplyJobs((job(cluster.state, "convert").definition,), defaults_per_node=((KEY, most), ("a/b", 1))))
    return cluster


def parts_at_a_time(cluster):
    """Return how many parts run before each end of a part."""
    cluster.lists(list("abcdefghij"))
    found = []
    for _ in range(10):
        found.append(len(parts := cluster.running()))
        cluster.do(finished(parts[0]))
    return found


def test_the_default_acts_like_the_key():
    with_key = parts_at_a_time(PartCluster(concurrency=Concurrency(per_node=2)))
    assert parts_at_a_time(limited(2)) == with_key != parts_at_a_time(PartCluster())


@pytest.mark.parametrize(
    ("change", "expected"),
    [({"owner": "file"}, 0), ({"pool": "db"}, 0), ({"concurrency": Concurrency(per_job=9)}, 0), ({"tags": ("a",)}, 2)],
)
def test_the_default_ends_with_its_import_or_an_own_limit(change, expected):
    cluster = limited(2)
    cluster.do(PutJob(replace(job(cluster.state, "convert").definition, **change)))
    assert job(cluster.state, "convert").default_per_node == expected


@pytest.mark.parametrize(("most", "expected"), [(-1, 0), (10**9, LIVE_RUNS_PER_JOB_MAX)])
def test_the_default_is_bounded(most, expected):
    assert job(limited(most).state, "convert").default_per_node == expected
