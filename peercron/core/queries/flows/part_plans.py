"""Decides which parts a run with `for_each` has when it begins, and which of them are already done.

A list is known by its source: the run that has left it. A repair goes on from the newest run with the same source,
which has taken over the successes of all runs before it. So the successes of one list never count for another.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RESULT_BYTES_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.parts import elements_of
from peercron.core.model.policies import ForEach
from peercron.core.model.repairs import work_key
from peercron.core.model.runs import Run, RunState, Shard
from peercron.core.names import short_name
from peercron.core.queries.attempts.uncertain_attempts import is_shard_done
from peercron.core.queries.flows.jobs_of_flow import flow_before_step
from peercron.core.queries.flows.step_results import EarlierResults, earlier_results
from peercron.core.queries.runs.lookups import find_entry, kept_runs, live_runs, packed_runs_of
from peercron.core.queries.runs.packed_runs import slot_ms_of, unpack_entry, unpack_run
from peercron.core.queries.slots.admission import is_same_work
from peercron.core.reasons import ReasonError, coded
from peercron.core.validation.for_each import flaw_of_elements


class PartPlan(NamedTuple):
    """The parts with which a run begins. `model.runs.Run` explains the first fields."""

    elements: tuple[str, ...] | None = None
    list_source: tuple[str, ...] = ()
    part_results: tuple[str, ...] | None = ()
    #: The parts that have succeeded in an earlier run.
    done: tuple[Shard, ...] = ()
    #: Why the run must fail instead. Empty: it need not.
    problem: str = ""
    elements_are_json: tuple[bool, ...] = ()

    @property
    def has_work(self) -> bool:
        return len(self.done) < len(self.elements or ())


def plan_parts(state: ClusterState, definition: Definition, run: Run) -> PartPlan:
    """Return the parts that a queued run would have if it began now."""
    assert definition.for_each is not None, "only such a job has parts"
    try:
        plan = _plan(state, definition.for_each, run)
    except ReasonError as error:
        return PartPlan(problem=error.reason)
    done = {shard.n for shard in plan.done}
    left = {n: element for n, element in enumerate(plan.elements or ()) if n not in done}
    problem = flaw_of_elements(definition, run.params, left)
    return PartPlan(problem=problem) if problem else plan


def _plan(state: ClusterState, for_each: ForEach, run: Run) -> PartPlan:
    if (element := _given_element(for_each, run)) is not None:
        before = _run_before(state, run, ()) if run.keeps_successes else None
        is_same = before is not None and before.elements == (element,)
        return _continued(state, before) if before and is_same else _fresh((element,), (), ())
    results = earlier_results(state, run) or EarlierResults("")
    if state.level not in rules.LOST_TIME:
        results.missing = [why for why in results.missing if why not in results.lost]
    source = _source(for_each, results)
    before = _run_before(state, run, source) if run.is_repair else None
    if before is not None:
        if run.keeps_successes:
            return _continued(state, before)
        return _fresh(before.elements or (), before.elements_are_json, before.list_source)
    elements, are_json = elements_of(for_each, _result(for_each.step, results))
    source_id = results.run_ids.get(for_each.step, "")
    if run.keeps_successes and (run_id := forgotten_run(state, run.job_uid, run.slot_ms, source_id, run.origin)):
        raise ReasonError(coded("parts_unknown", run_id))
    return _fresh(elements, are_json, source)


def _fresh(elements: tuple[str, ...], are_json: tuple[bool, ...], source: tuple[str, ...]) -> PartPlan:
    return PartPlan(elements, source, ("",) * len(elements), elements_are_json=are_json)


def _continued(state: ClusterState, before: Run) -> PartPlan:
    done = tuple([shard for shard in before.ended if is_shard_done(shard, state.level)])
    return PartPlan(
        before.elements, before.list_source, before.part_results, done, elements_are_json=before.elements_are_json
    )


def _given_element(for_each: ForEach, run: Run) -> str | None:
    """Return the element of a run by hand. A later step has none, even if its flow has a param of that name."""
    is_given = run.manual and run.inherited is None and run.given_count > 0
    return dict(run.params[-run.given_count :]).get(for_each.param) if is_given else None


def _source(for_each: ForEach, results: EarlierResults | None) -> tuple[str, ...]:
    run_id = results.run_ids.get(for_each.step) if results is not None else None
    return (run_id, for_each.result) if run_id else ()


def _result(key: str, results: EarlierResults) -> str:
    """Return the result of this step, or "" if it has left none. Raises ReasonError if it has not reached the run."""
    if key in results.found:
        return results.found[key]
    about = [why for why in results.missing if f" {results.name(key)} " in f" {why}"]
    if any(f"longer than {RESULT_BYTES_MAX} bytes" in why for why in about):
        raise ReasonError(coded("list_too_large", short_name(key), RESULT_BYTES_MAX))
    if about or key not in results.run_ids:
        why = (about or results.missing or [coded("list_without_success")])[0]
        raise ReasonError(coded("list_unavailable", short_name(key), why))
    return ""


def _runs_of_slot(state: ClusterState, run: Run) -> Iterator[Run]:
    """Yield the ended runs that are kept for the slot of this run, newest first."""
    for packed in reversed(kept_runs(state, run.job_uid)):
        if slot_ms_of(packed) == run.slot_ms:
            yield unpack_run(run.job_uid, run.job_key, packed)


def _run_before(state: ClusterState, run: Run, source: tuple[str, ...]) -> Run | None:
    """Return the newest run that had the list of this source. Without a source, any list for the same work counts."""
    begun = (each for each in _runs_of_slot(state, run) if each.elements is not None)
    return next((each for each in begun if (each.list_source == source if source else is_same_work(each, run))), None)


def forgotten_run(state: ClusterState, job_uid: str, slot_ms: int, source_id: str, origin: str) -> str:
    """Return the id of the slot's last run with attempts, if only its ledger entry is left. Otherwise return "".

    `source_id`: the run that has left the list. Runs before it had another list, and do not count. `origin`: as in
    `Run`. Other flows may have begun in the same millisecond, and their runs do not count either.
    """
    row = state.unrepaired_flows.get(origin.partition("/")[0], {}).get(origin)
    if row is not None and row.has_all_runs:
        return ""
    of_slot = (each for each in reversed(state.ledger.get(job_uid, ())) if slot_ms_of(each) == slot_ms)
    last = next((entry for each in of_slot if (entry := unpack_entry(job_uid, each)).attempts), None)
    if last is None or any(packed_runs_of(state, last.run_id)):
        return ""
    source = find_entry(state, source_id)
    return last.run_id if source is None or source.token < last.token else ""


def obstacle_to_retry(state: ClusterState, job: Job, slot_ms: int) -> str:
    """Return why a job with `for_each` must not repeat a run of this slot now, or "".

    The retry would take the place of the step that is about to get a new list, or start the later steps twice.
    """
    if job.definition.for_each is None:
        return ""
    live = (run.id for run in live_runs(state, job.uid) if run.slot_ms == slot_ms)
    if run_id := next(live, ""):
        return coded("parts_live", "run", run_id)
    flow_id = flow_before_step(state, job.key, slot_ms)
    return coded("parts_live", "flow", flow_id) if flow_id else ""


def is_success_outdated(state: ClusterState, for_each: ForEach, run: Run) -> bool:
    """Return whether a repair has parts to do despite its `done_by`: the list is new, or a later run has failed."""
    last, source = _run_before(state, run, ()), _source(for_each, earlier_results(state, run))
    if last is None:
        return False
    has_failed_since = last.state is not RunState.SUCCEEDED and not _precedes_lost_success(state, last, run)
    return has_failed_since or bool(source and source[:1] != last.list_source[:1])


def _precedes_lost_success(state: ClusterState, last: Run, run: Run) -> bool:
    """Return whether a restore has brought back the failure `last`, although the lost time has done the run's work."""
    work = work_key(run.job_uid, run.slot_ms, run.origin)
    is_known = work in state.merged_successes or work in state.lost_successes
    return is_known and (last.finished_ms or 0) <= state.lost_through_ms
