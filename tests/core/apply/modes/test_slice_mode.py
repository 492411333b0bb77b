"""Mode slice: what the cluster records about the slots that a node has run by itself."""

from __future__ import annotations

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import OpenSession
from peercron.core.commands.slice_mode import RecordSlices
from peercron.core.limits import SLICE_MS_MIN
from peercron.core.model.event_statistics import Statistics
from peercron.core.model.policies import Mode
from peercron.core.model.runs import Attempt, AttemptState, LedgerEntry, Run, RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.planner.slice_mode import SlicePlanner
from peercron.core.reasons import coded
from tests.core.builders import NOW, SECOND, cluster, done, entries, info, put, run_row

SLOT, LATER = NOW + SECOND, NOW + 9 * SECOND
FAILED = SliceEntry(SLOT, RunState.FAILED, "exit code 2", SLOT + 5, SLOT + 9, 2, "said")


def sliced() -> tuple[ClusterState, str]:
    """Return a cluster with a job in mode slice, and the uid of the job."""
    state = cluster("a")
    return state, put(state, mode=Mode.SLICE, slice_ms=SLICE_MS_MIN).uid


def test_a_reported_slot_becomes_an_ended_run_with_one_attempt() -> None:
    state, uid = sliced()
    done(state, RecordSlices("a", uid, (FAILED,), SLOT), LATER)
    run_id = f"{uid}/{SLOT}"
    attempt = Attempt(
        1,
        "id-a",
        0,
        SLOT,
        AttemptState.FAILED,
        SLOT,
        SLOT + 5,
        SLOT + 9,
        2,
        "exit code 2",
        "said",
        why=coded("own_slice"),
    )
    assert run_row(state, run_id) == Run(
        run_id, uid, "default/job", SLOT, False, RunState.FAILED, SLOT + 5, (attempt,), SLOT + 9, "exit code 2"
    )
    assert entries(state) == {
        SLOT: LedgerEntry(run_id, SLOT, False, RunState.FAILED, "exit code 2", 1, "id-a", SLOT, LATER)
    }


def test_a_reported_slot_whose_times_are_unknown_began_when_it_was_due() -> None:
    state, uid = sliced()
    done(state, RecordSlices("a", uid, (SliceEntry(SLOT, RunState.LOST, "the node has failed"),), SLOT), LATER)
    run = run_row(state, f"{uid}/{SLOT}")
    assert (run.created_ms, run.finished_ms, run.attempts[0].started_ms) == (SLOT, LATER, None)


def test_a_reported_slot_is_counted() -> None:
    state, uid = sliced()
    numbers = state.statistics = Statistics()
    done(state, RecordSlices("a", uid, (FAILED,), SLOT), LATER)
    assert (dict(numbers.attempts), numbers.lateness_ms.sum, numbers.duration_ms.sum) == ({"failed": 1}, 5, 4)


@pytest.mark.parametrize(
    ("where", "nodes", "owners"), [('name != "b"', "", "ac"), ('name != "b"', "cbx", "cx"), ('name == "x"', "", "abc")]
)
def test_the_nodes_that_match_where_share_all_slices(where: str, nodes: str, owners: str) -> None:
    state = cluster("a", "b", "c")
    uid = put(state, mode=Mode.SLICE, slice_ms=SLICE_MS_MIN, where=where, nodes=tuple(nodes)).uid
    assert state.slices[uid].shares[-1].nodes == tuple(owners)


def test_the_slices_follow_an_edit_of_where_and_a_change_of_tags() -> None:
    state = cluster("a", "b")
    for where in ("", 'name == "a" or tag.gpu == "yes"'):
        uid = put(state, mode=Mode.SLICE, slice_ms=SLICE_MS_MIN, where=where).uid
    assert state.slices[uid].shares[-1].nodes == ("a",)
    done(state, OpenSession(info("b", tags=(("gpu", "yes"),)), 2))
    for command in SlicePlanner(state).plan(NOW):
        done(state, command)
    assert state.slices[uid].shares[-1].nodes == ("a", "b")
