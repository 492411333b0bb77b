"""The spec of an attempt has the limits of its job and the variables that a run is promised."""

import re
from dataclasses import replace

import pytest

from peercron.core.model.policies import Keep, Mode
from peercron.core.reconciler.assignments import AttemptRows
from peercron.core.reconciler.spec_builder import _output_bytes_max, build_spec, shard_env
from tests.core.builders import NOW, SECOND, attempt_of, cluster, definition, fired, only_run, place, put


def placed(**changes):
    state = cluster("a")
    job = put(state, **changes)
    fired(state, NOW + SECOND)
    place(state)
    run = only_run(state)
    return state, AttemptRows(run, attempt_of(run), job.definition)


def spec_of(state, rows):
    return build_spec(state, rows, node="a", url="http://a:8400", credential="secret", held=False)


def test_an_attempt_sees_its_run_its_node_and_its_parameters():
    state, rows = placed(params=(("day", "mon"),), timeout_ms=7_000, kill_grace_ms=3_000)
    spec = spec_of(state, rows._replace(run=replace(rows.run, params=(("day", "tue"),))))
    assert {name: value for name, value in spec.env.items() if name != "TRACEPARENT"} == {
        "PEERCRON_JOB": "default/job",
        "PEERCRON_RUN_ID": rows.run.id,
        "PEERCRON_ATTEMPT": "1",
        "PEERCRON_SLOT": "1970-01-01T00:16:41.000Z",
        "PEERCRON_SLOT_LOCAL": "1970-01-01T00:16:41.000+00:00",
        "PEERCRON_NODE": "a",
        "PEERCRON_FENCING_TOKEN": str(rows.attempt.token),
        "PEERCRON_URL": "http://a:8400",
        "PEERCRON_TOKEN": "secret",
        "PEERCRON_PARAM_DAY": "tue",
    }
    assert (spec.task, spec.timeout_ms, spec.kill_grace_ms) == (rows.definition.task, 7_000, 3_000)
    assert (spec.payload, spec.results, spec.is_call, spec.held) == (None, None, False, False)


def test_the_attempts_of_a_run_are_different_spans_of_one_trace():
    state, rows = placed()
    retry = rows._replace(attempt=replace(rows.attempt, n=2, token=rows.attempt.token + 1))
    first, second = (spec_of(state, each).env["TRACEPARENT"] for each in (rows, retry))
    assert re.fullmatch("00-[0-9a-f]{32}-[0-9a-f]{16}-01", first)
    assert first.split("-")[1] == second.split("-")[1]
    assert first.split("-")[2] != second.split("-")[2]


def test_only_a_shard_of_a_parallel_run_learns_its_index():
    run = placed()[1].run
    shard, parallel = replace(run, parent=run.id, shard=2, shards=5), definition(mode=Mode.PARALLEL)
    assert shard_env(shard, parallel) == {"PEERCRON_SHARD_INDEX": "2", "PEERCRON_SHARD_COUNT": "5"}
    assert shard_env(run, parallel) == shard_env(shard, definition(mode=Mode.CONTEND)) == {}


@pytest.mark.parametrize(
    ("of_job", "of_attempt", "kept"), [(0, 0, 0), (4, 0, 4), (64, 0, 0), (0, 32, 32), (20, 32, 20), (64, 32, 32)]
)
def test_an_attempt_keeps_no_more_output_than_its_job_does_in_all(of_job, of_attempt, kept):
    keep = Keep(output_bytes_max=of_job << 20, attempt_output_bytes_max=of_attempt << 20)
    assert _output_bytes_max(keep) == kept << 20
