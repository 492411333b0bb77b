"""The digests of a state depend on each row, and on nothing else."""

from copy import deepcopy
from dataclasses import fields

import msgpack
import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.model.triggers import EventTrigger, QueueTrigger
from peercron.core.row_copies import replace
from peercron.formats.wire import state_digests
from peercron.formats.wire.snapshot import blocks, freeze, read_snapshot, replicated_fields
from peercron.formats.wire.state_digests import fill_digests
from tests.formats.wire.random_rows import DEFINITION
from tests.formats.wire.test_snapshot import golden_state, some_state


def digests_of(state):
    digests = {}
    list(fill_digests(digests, freeze(state)))
    return digests


def backwards(value):
    return {key: backwards(value[key]) for key in reversed(value)} if isinstance(value, dict) else value


@pytest.mark.parametrize("seed", range(3))
def test_snapshots_order_and_empty_inner_tables_change_nothing(seed):
    state = some_state(seed, 300)
    state.results["nobody"] = {}
    turned = ClusterState(**{name: backwards(getattr(state, name)) for name, _ in replicated_fields()})
    assert digests_of(state) == digests_of(turned) == digests_of(read_snapshot(blocks(freeze(state))))


def test_the_digests_do_not_depend_on_the_version_of_msgspec(monkeypatch):
    """Members may have different versions. Each must write plain MessagePack, with the fields in their order."""
    states = golden_state(), some_state(0, 300)
    by_msgspec = list(map(digests_of, states))
    packer = msgpack.Packer(default=lambda row: {field.name: getattr(row, field.name) for field in fields(row)})
    monkeypatch.setattr(state_digests, "_pack", packer.pack)
    assert list(map(digests_of, states)) == by_msgspec


def test_a_change_of_any_table_or_number_changes_its_digest_alone():
    state = golden_state()
    for name, _ in replicated_fields():
        value, before = getattr(state, name), digests_of(state)
        if isinstance(value, int) or (value and isinstance(value, dict)):
            setattr(state, name, value + 1 if isinstance(value, int) else dict(list(value.items())[1:]))
            assert {table for table, _ in before.items() ^ digests_of(state).items()} == {name}


def test_the_definitions_of_runs_count_by_value():
    run = next(iter(golden_state().runs.values()))

    def with_second(definition):
        runs = {key: replace(run, definition=each) for key, each in (("a", DEFINITION), ("b", definition))}
        return digests_of(ClusterState(runs=runs))["runs"]

    assert with_second(DEFINITION) == with_second(deepcopy(DEFINITION))
    assert len({with_second(each) for each in (DEFINITION, None, replace(DEFINITION, name="other"))}) == 3


@pytest.mark.parametrize("table", ["jobs", "runs"])
def test_triggers_with_the_same_fields_differ_by_their_type(table):
    row = next(iter(getattr(golden_state(), table).values()))
    on_event, on_queue = (
        ClusterState(**{table: {"1": replace(row, definition=replace(DEFINITION, trigger=kind("default", "x")))}})
        for kind in (EventTrigger, QueueTrigger)
    )
    assert digests_of(on_event) != digests_of(on_queue)


def test_the_state_may_change_between_the_steps_and_each_python_has_the_same_result():
    state, digests = ClusterState(), {}
    state.job_uids.update({f"default/ä{number}": "1" for number in range(1_000)})
    expected = digests_of(state)
    for _ in fill_digests(digests, freeze(state)):
        state.job_uids.popitem()
    assert (digests, len(state.job_uids) < 990) == (expected, True)
    assert digests["job_uids"] == 4715620485698608796
