"""A key that the default concurrency defeats gets a note, and the setting in that note mends it."""

import asyncio
import json
import re
from ast import literal_eval

import pytest

from peercron import Pool, job
from peercron.core.cluster_state import ClusterState
from peercron.core.model.pools import parse_rate
from peercron.formats.jobspec.commands import seed_command
from peercron.formats.jobspec.concurrency_notes import notes_on_concurrency
from peercron.formats.jobspec.parse import read_job
from peercron.testing import LocalCluster

URGENT = {"queue": "a", "pool": "api", "priority": 10}


def noted(*tables, size=10, rate="20/10s"):
    state = ClusterState(pools={"api": size}, pool_rates={"api": parse_rate(rate)} if rate else {})
    specs = [read_job({"name": f"j{n}", "shell": "true"} | table) for n, table in enumerate(tables)]
    return [note.partition(":")[0] for note in notes_on_concurrency(state, specs).values()]


@pytest.mark.parametrize(
    "table",
    [
        {"queue": "a"},
        {"concurrency": {"per_job": 2}},
        {"queue": "a", "concurrency": {"per_job": 1}},
        {"queue": "a", "concurrency": {"per_job": 2, "per_node": 1}},
        {"pool": "api", "priority": 10},
        URGENT | {"priority": 0},
        URGENT | {"priority": -1},
        URGENT | {"pool": "other"},
        URGENT | {"concurrency": {"per_node": 1}},
        URGENT | {"concurrency": {"per_node": 4}},
        URGENT | {"concurrency": {"per_job": 1}},
    ],
)
def test_a_sound_setting_gets_no_note(table):
    assert noted(table) == []


@pytest.mark.parametrize("pool", [{"rate": ""}, {"rate": "1/500ms"}, {"size": 1}])
def test_a_priority_loses_nothing_in_a_pool_without_bursts(pool):
    assert noted(URGENT, {"pool": "api"}, **pool) == []


def test_a_priority_counts_against_those_of_the_other_jobs_in_the_pool():
    assert noted(URGENT) == noted(URGENT, {"pool": "api"}) == ["priority"]
    assert noted(URGENT | {"priority": 0}, {"pool": "api", "priority": -1}) == ["priority"]
    assert noted(URGENT, URGENT | {"queue": "b"}) == []


def test_a_seed_gets_the_note(tmp_path):
    path, notes = tmp_path / "jobs.json", []
    pools = [{"name": "api", "size": 10, "rate": "20/10s"}]
    path.write_text(json.dumps({"pools": pools, "jobs": [{"name": "a", "shell": "true"} | URGENT]}))
    seed_command(path, notes.append)
    assert ["job a: priority:" in note for note in notes] == [True]


def seconds_of_ten_calls(**keys):
    @job(pool=Pool("api", 10, rate="20/10s"), concurrency={"per_node": 10})
    async def bulk():
        await asyncio.sleep(1)

    @job(**keys)
    async def urgent():
        await asyncio.sleep(1)
        ends.append(cluster.now)

    ends = []
    with LocalCluster(bulk, urgent) as cluster:
        for _ in range(120):
            bulk.enqueue_sync()
        cluster.advance("5s")
        start = cluster.now
        for _ in range(10):
            urgent.enqueue_sync()
        cluster.advance("60s")
    return (ends[9] - start).total_seconds()


@pytest.mark.parametrize(
    ("keys", "before_s", "after_s"),
    [({"concurrency": {"per_job": 2}}, 10, 5), ({"pool": "api", "priority": 10}, 47, 6)],
)
def test_the_setting_in_the_warning_mends_the_job(keys, before_s, after_s, caplog):
    assert seconds_of_ten_calls(**keys) == before_s
    (mend,) = re.findall(r"urgent: .* write concurrency=(\{.*\})", caplog.text)
    caplog.clear()
    assert seconds_of_ten_calls(**keys | {"concurrency": literal_eval(mend)}) == after_s
    assert not caplog.text
