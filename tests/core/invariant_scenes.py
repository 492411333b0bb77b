"""Fixed commands for the mutants of `apply`. A scene gets a state with the nodes a and b, and yields its commands."""

from __future__ import annotations

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.members import ExpireSession
from peercron.core.commands.message_queues import AckItems, PutItem, ReceiveItems
from peercron.core.commands.runs import PlaceRun
from peercron.core.commands.slice_mode import RecordSlices
from peercron.core.model.locks import Claim
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.model.triggers import ManualTrigger
from tests.core.builders import HOUR, NOW, SECOND, definition, finished, fire, job, only_run

FIRST, NEXT = NOW + SECOND, NOW + 2 * SECOND


def the_node_of_a_waiter_is_lost(_):
    yield AcquireLock("default", "m", Claim("holder", HOUR, "1"))
    yield AcquireLock("default", "m", Claim("waiter", HOUR, "2"), wait=True, member="id-a", session=1)
    yield ExpireSession("id-a", 1)


def the_only_node_of_a_job_is_lost(state):
    yield PutJob(definition(nodes=("a",), overlap=Overlap.ALLOW, lost_after_ms=0))
    yield fire(state, FIRST)
    yield ExpireSession("id-a", 1)
    yield fire(state, NEXT)


def a_run_with_a_lock_gets_two_results(state):
    yield PutJob(definition(lock="default/m"))
    yield fire(state, FIRST)
    run = only_run(state)
    yield finished(run)
    yield finished(run, AttemptState.FAILED)


def an_end_frees_a_step_and_the_next_run(state):
    yield from a_slot_comes_during_a_run(state, Overlap.QUEUE_ALL)
    for name in ("one", "other"):
        yield PutJob(definition(name, trigger=ManualTrigger(), after=("default/job",)))
    for _ in range(2):
        yield finished(state.runs[state.live_runs[job(state).uid][0]])
        yield from map(PlaceRun, tuple(state.unplaced))


def two_runs_wait_for_an_absent_node(state):
    yield PutJob(definition(overlap=Overlap.QUEUE_ALL, nodes=("c",)))
    yield fire(state, FIRST)
    yield fire(state, NEXT)


def a_slot_comes_during_a_run(state, overlap=Overlap.FORBID):
    yield PutJob(definition(overlap=overlap))
    yield fire(state, FIRST)
    yield fire(state, NEXT)


def a_run_waits_for_the_end_of_another(state):
    yield from a_slot_comes_during_a_run(state, Overlap.QUEUE_ALL)
    yield finished(next(iter(state.runs.values())))


def an_edit_lets_a_waiting_run_overlap(state):
    yield from a_slot_comes_during_a_run(state, Overlap.QUEUE_ALL)
    yield PutJob(definition(overlap=Overlap.ALLOW))


def plans_lead_back(state):
    yield PutJob(definition())
    stale = fire(state, FIRST)
    yield fire(state, FIRST, NEXT)
    yield stale
    yield fire(state, FIRST)


def one_item_of_a_group_is_done_and_one_expires(state):
    for _ in range(2):
        yield PutItem("default", "q", b"1", group="g")
    yield ReceiveItems("default", "q", 2)
    ((token, delivery),) = state.deliveries.items()
    yield AckItems(token, delivery.items)
    yield ReceiveItems("default", "q", 2)
    yield ExpireLease(*state.deliveries)


def nodes_report_slices_wrongly(state):
    yield PutJob(definition(mode=Mode.SLICE, slice_ms=10 * SECOND))
    uid = job(state).uid
    for node in "ab":
        yield RecordSlices(node, uid, (SliceEntry(FIRST, RunState.MISSED, f"{node} was down"),), FIRST)
    yield RecordSlices("a", uid, (SliceEntry(NEXT, RunState.MISSED, ""),), NEXT)
