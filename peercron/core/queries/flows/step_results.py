"""The results of earlier steps of a flow, as a run gets them, and the reasons for those that it does not get."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import field
from functools import lru_cache
from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.dropped_results import NO_DICT, RESULT_DROPPED, VALUE_LOST
from peercron.core.limits import RESULTS_PER_FLOW_BYTES_MAX
from peercron.core.model.flows import ALONE, Flow, Step
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.joins import LIST_NOT_KEPT, JoinSlot
from peercron.core.model.parts import result_of_run
from peercron.core.model.policies import Require
from peercron.core.model.runs import LIVE_RUN_STATES, Run, RunState
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.names import ANY_STEP
from peercron.core.portable_text import without_deep_parts
from peercron.core.queries.flows.job_keys import last_key
from peercron.core.queries.flows.jobs_of_flow import first_job, steps_behind
from peercron.core.queries.flows.joins import (
    find_join_slot,
    is_join,
    is_unscheduled,
    replaced_list,
    results_of_join_slot,
)
from peercron.core.queries.flows.packed_flows import find_flow, flow_of_slot
from peercron.core.queries.flows.result_readers import jobs_before, usual_result
from peercron.core.queries.runs.lookups import find_run, kept_runs, last_ended_run, packed_since
from peercron.core.queries.runs.packed_runs import has_outcome, slot_ms_of, unpack_run
from peercron.core.queries.slots.admission import done_by
from peercron.core.reasons import first_code, parts_of, words
from peercron.first_use import dataclass

#: The reason of a run that lacks a result is cut to this length, which leaves room for the advice.
REASON_CHARS_MAX: Final = 300


@dataclass(slots=True)
class EarlierResults:
    """The results that a run gets."""

    namespace: str
    #: Job key -> its result as JSON. Only that of a Python step can be no object. Steps without a result are left out.
    found: dict[str, str] = field(default_factory=dict)
    #: One sentence for each result that the run does not get. `apply` reads them for the list of `for_each`.
    missing: list[str] = field(default_factory=list)
    #: Those of `missing` that only a restore or a recovery causes. `apply` ignores them below `rules.LOST_TIME`.
    lost: list[str] = field(default_factory=list)
    #: Job key -> id of the successful run to which its result belongs, also if that result is missing.
    run_ids: dict[str, str] = field(default_factory=dict)
    #: (kind, job key or ANY_STEP) -> why a result is missing; see `flaw_of_results`. `apply` does not read it.
    gaps: dict[tuple[str, str], str] = field(default_factory=dict)
    #: The flow of the run, or the one whose step the run repeats.
    flow: Flow | None = None

    def name(self, key: str) -> str:
        """Return the name of a job of the run's namespace, or the whole key of another job."""
        return key.removeprefix(f"{self.namespace}/")

    @property
    def as_json(self) -> str:
        """A JSON object, job -> result. It has only the objects, because scripts go through all of its values."""
        return self._json({key: result for key, result in self.found.items() if result.startswith("{")})

    @property
    def as_json_for_python(self) -> str:
        """Like `as_json`, but with all values."""
        return self._json(self.found)

    def _json(self, found: dict[str, str]) -> str:
        return "{" + ",".join([f"{json.dumps(self.name(key))}:{result}" for key, result in found.items()]) + "}"

    def add(self, key: str, step: Step) -> None:
        key = last_key(key)  # the step of a new job with that name comes later, and replaces the result
        if step.result:
            self.found[key] = step.result
        if step.state is not RunState.SUCCEEDED:
            return
        self.run_ids[key] = step.run_id
        kind, why = self.note_drop(key, step.reason)
        if kind == "parts" or (kind == "objects" and not step.result):
            self.missing.append(why)

    def note_drop(self, key: str, reason: str) -> tuple[str, str]:
        """Note if the reason of a success says that its result was dropped. Returns the kind and a sentence, or ""."""
        cause = (
            VALUE_LOST if first_code(reason) == "item_done_in_lost_time" else words(reason).partition(RESULT_DROPPED)[2]
        )
        if not (why := cause):
            return "", ""
        if '["part_results_dropped",' in reason:
            kind, why = "parts", f"the result of {self.name(key)} lacks {why}"
        else:
            kind = "values" if why.startswith(NO_DICT) else "objects"
            why = f"the result of {self.name(key)} was dropped: {why}"
        self.gaps["lost" if cause == VALUE_LOST else kind, key] = why
        return kind, why

    def note_loss(self, key: str, why: str) -> None:
        """Note that the result of this step, or of ANY_STEP, is no longer kept."""
        self.missing.append(why)
        self.gaps["lost", key] = why

    def variables(self) -> dict[str, str]:
        """Return an environment variable for each plain value that can have one.

        >>> EarlierResults("ops", {"ops/extract": '{"rows":5,"files":["a"]}', "db/clean-a": '{"ok":true}'}).variables()
        {'PEERCRON_FROM_EXTRACT_ROWS': '5', 'PEERCRON_FROM_DB_CLEAN_A_OK': 'true'}
        """
        return {name: values[0][1] for name, values in self.by_variable().items() if not _flaw_of_variable(values)}

    def by_variable(self) -> dict[str, list[tuple[str, str]]]:
        """Return the name of a variable -> the source and the text of each plain value that would get it."""
        values: dict[str, list[tuple[str, str]]] = {}
        for step, name, text in self._plain_values():
            variable = re.sub(r"[^A-Z0-9_]", "_", f"PEERCRON_FROM_{step}_{name}".upper())
            values.setdefault(variable, []).append((f"{name!r} of {step}", text))
        return values

    def _plain_values(self) -> Iterator[tuple[str, str, str]]:
        for key, result in self.found.items():
            for name, text in _plain_values_of(result) if result.startswith("{") else ():
                yield self.name(key), name, text


@lru_cache(maxsize=16)  # thousands of parts get the same results, with their own long list among them
def _plain_values_of(result: str) -> tuple[tuple[str, str], ...]:
    plain = [pair for pair in json.loads(without_deep_parts(result)).items() if not isinstance(pair[1], dict | list)]
    return tuple([(name, value if isinstance(value, str) else json.dumps(value)) for name, value in plain])


def _flaw_of_variable(values: list[tuple[str, str]]) -> str:
    source, text = values[0]
    if other := next((each for each, value in values if value != text), ""):
        return f"{source} and {other} would share it"
    return f"{source} has a NUL character" if "\0" in text else ""


def flaw_of_results(state: ClusterState, results: EarlierResults, definition: Definition) -> str:
    """Return why a step must not start with these results, or "". It would have nothing in the place of one."""
    if not isinstance(definition.task, CommandTask | ClassTask):
        return ""
    for (kind, key), why in results.gaps.items():
        keys = jobs_before(state, definition.key) if key == ANY_STEP else [key]
        if lacking := next((each for each in keys if _lacks(state, results, definition, kind, each)), ""):
            first = results.name(first_job(state, lacking) if lacking in state.job_uids else lacking)
            start = results.name(definition.key if kind == "not run" else lacking)
            return f"{why[:REASON_CHARS_MAX]}; to run with it, enter: peercron flow retry {first} --from {start}"
    for variable, values in results.by_variable().items() if isinstance(definition.task, CommandTask) else ():
        if why := _flaw_of_variable(values):
            what = f"{variable} cannot be set, because {why}"[:REASON_CHARS_MAX]
            return f"{what}; rename the value, or put it into a list or an object, which gets no variable"
    return ""


def _lacks(state: ClusterState, results: EarlierResults, definition: Definition, kind: str, key: str) -> bool:
    """Return whether a gap of this kind keeps a result from the step.

    The kinds "objects", "values" and "parts" were dropped below `rules.WHOLE_INPUT`. For "lost" and "not run", the
    job's other runs tell whether it leaves results. Without any, a lost success counts as having left one.
    """
    is_python = isinstance(definition.task, ClassTask)
    if key in results.found or kind == "parts":
        return key in results.found and kind == "parts"
    if kind in ("objects", "values"):
        return kind == "objects" or is_python
    job = state.jobs.get(state.job_uids.get(key, ""))
    if job is None or not isinstance(job.definition.task, CommandTask | ClassTask):
        return False
    if (usual := usual_result(state, key)) is None:
        return kind == "lost"
    if kind == "lost":
        return usual.startswith("{") or (is_python and bool(usual))
    return usual.startswith("{") and not _is_replaced_list(state, results, definition, key, usual)


def _is_replaced_list(state: ClusterState, results: EarlierResults, own: Definition, key: str, usual: str) -> bool:
    """Return whether a result is only the list for whose element a run by hand has a param."""
    first = state.jobs.get(results.flow.job_uid) if results.flow is not None else None
    for_each = (own if first is None else first.definition).for_each
    return (
        for_each is not None and for_each.step == key and [*json.loads(without_deep_parts(usual))] == [for_each.result]
    )


def takes_any_value(state: ClusterState, run: Run) -> bool:
    """Return whether the result that this run leaves for later steps may be any JSON value, and not only an object."""
    job = state.jobs.get(run.job_uid)
    definition = run.definition or (job.definition if job is not None else None)
    return definition is not None and isinstance(definition.task, ClassTask)


def earlier_results(state: ClusterState, run: Run) -> EarlierResults | None:
    """Return the results of the steps of the run's flow. A shard gets those of its parent's flow.

    A flow that begins with a join also has the results of the flows before the join, for the same slot.

    A run that repeats a step outside its flow, as with `--alone`, gets the results that the step got. Returns None if
    the run belongs to no flow, and its job runs neither before nor after others.
    """
    run = state.runs.get(run.parent, run)
    job, flow = state.jobs.get(run.job_uid), state.flows.get(run.flow)
    after = job.definition.after if job is not None else ()
    if flow is None and not after and run.job_key not in state.followers:
        return None
    results, steps = EarlierResults(run.job_key.partition("/")[0]), state.flow_steps.get(run.flow, {})
    results.flow = flow
    first_uid = run.job_uid if flow is None else flow.job_uid
    first = state.jobs.get(first_uid)
    if (join_slot := find_join_slot(state, first_uid, run.slot_ms)) is not None:
        _add_join_slot(results, state, first_uid, join_slot)
        if first is not None and (for_each := first.definition.for_each) is not None:
            is_later = run.job_uid != first_uid and first.key in steps
            _keep_list(results, state, for_each.step, find_run(state, steps[first.key].run_id) if is_later else run)
        after = tuple([key for key in after if first is None or key not in first.definition.after])
    elif first is not None and is_join(state, first) and _is_past_join(state, run, flow):
        why = "the runs before the join for this slot are no longer kept, and neither are their results"
        results.note_loss(ANY_STEP, why)
        after = ()
    if first is not None and first.definition.after:
        first_run = run if flow is None else find_run(state, flow.id)
        repeated = _steps_before_repeated(results, state, first, first_run)
        if repeated is None:
            results.note_loss(ANY_STEP, "the flow of the repeated run is no longer kept, and neither are its results")
            after = ()
        elif not repeated and join_slot is None and first_run is not None and first_run.manual:
            _note_not_run(results, state, first)
        steps = (repeated or {}) | steps
    for key, step in steps.items():
        results.add(key, step)
        _note_old_success(results, state, key, step.reason)
    for key in after:
        if _is_repeated(state, run, steps, key):
            _add_last_success(results, state, key, run)
        if key not in steps and key not in results.found and _leaves_results(state, key):
            results.missing.append(f"{results.name(key)} has not run in the flow of this run")
    return results


def _note_not_run(results: EarlierResults, state: ClusterState, first: Job) -> None:
    for key in jobs_before(state, first.key):
        results.gaps["not run", key] = f"{results.name(key)} leaves a result, but has not run in this flow"


def flaw_of_start_by_hand(state: ClusterState, key: str) -> str:
    """Return why the job `key` cannot begin a flow of its own: it would lack a result. Empty: it can."""
    job, results = state.jobs.get(state.job_uids.get(key, "")), EarlierResults(key.partition("/")[0])
    if job is None:
        return ""
    _note_not_run(results, state, job)
    return flaw_of_results(state, results, job.definition)


def _is_past_join(state: ClusterState, run: Run, flow: Flow | None) -> bool:
    """Return whether a flow of a join had a join slot. One without a schedule has begun at the time of its slot."""
    is_repaired = flow is not None and run.is_repair and "/e" in flow.id and state.level in rules.UNREPAIRED_FLOWS
    return is_repaired or run.slot_ms < (flow or run).created_ms


def _is_repeated(state: ClusterState, run: Run, steps: dict[str, Step], key: str) -> bool:
    """Return whether the upstream step `key` was retried after this run was created, so its outcome was replaced."""
    if key not in steps:
        return run.flow in state.repair_flows
    is_replaced = run.flow in state.repair_flows and run.job_key in steps and steps[run.job_key].run_id != run.id
    is_overtaken = is_replaced or _retries_after_success(state, run)
    return steps[key].state in LIVE_RUN_STATES or (is_overtaken and steps[key].state is not RunState.SUCCEEDED)


def _retries_after_success(state: ClusterState, run: Run) -> bool:
    """Return whether a retry has named this step, and its job runs only after successes."""
    job = state.jobs.get(run.job_uid)
    is_named = run.is_repair and first_code(run.cause) == "cause_again"
    return is_named and job is not None and job.definition.require is Require.ALL_SUCCEEDED


def _add_last_success(results: EarlierResults, state: ClusterState, key: str, run: Run) -> None:
    """Add the result that a step before this run has left for the slot, before somebody began to repeat that step."""
    uid = state.job_uids.get(key, "")
    ended = [unpack_run(uid, key, each) for each in kept_runs(state, uid) if slot_ms_of(each) == run.slot_ms]
    successes = [each for each in ended if each.state is RunState.SUCCEEDED and not _is_other_work(state, run, each)]
    if successes:
        results.note_drop(key, successes[-1].reason)
    if successes and (result := result_of_run(successes[-1])):
        results.found[key], results.run_ids[key] = result, successes[-1].id
    elif not successes and _too_old(results, key) not in results.missing and _has_succeeded(state, uid, run.slot_ms):
        results.note_loss(key, _too_old(results, key))


def _is_other_work(state: ClusterState, run: Run, other: Run) -> bool:
    """Return whether another run of this instant belongs to another call, event or request."""
    flow = state.flows.get(run.flow)
    if flow is None or flow.job_key not in state.job_uids or state.level not in rules.UNREPAIRED_FLOWS:
        return False
    is_own = (
        is_unscheduled(state, flow.job_key, flow.id, flow.slot_ms, flow.created_ms) and flow.slot_ms == flow.created_ms
    )
    return is_own and flow.id not in (other.flow, other.origin)


def _has_succeeded(state: ClusterState, job_uid: str, slot_ms: int) -> bool:
    entries = packed_since(state, job_uid, 0)
    return any(slot_ms_of(each) == slot_ms and has_outcome(each, RunState.SUCCEEDED) for each in entries)


def _too_old(results: EarlierResults, key: str) -> str:
    return f"{results.name(last_key(key))} had already succeeded for this slot, and its result is no longer kept"


def _note_old_success(results: EarlierResults, state: ClusterState, key: str, reason: str) -> None:
    """If a repair has not repeated a step's success, and that run is no longer kept, note that its result is gone.

    After a restore, the skipped run may have the id of the success.
    """
    if run_id := done_by(reason):
        run = find_run(state, run_id)
        if run is not None and run.state is RunState.SUCCEEDED:
            results.note_drop(last_key(key), run.reason)
            if (result := result_of_run(run)) and last_key(key) not in results.found:
                why = f"the flow has no room for the result of {results.name(last_key(key))}"
                results.gaps.setdefault(("objects" if result.startswith("{") else "values", last_key(key)), why)
            elif not run.flow:  # its job had no later steps yet, so it could leave no result
                results.gaps["lost", last_key(key)] = _too_old(results, key)
        elif key not in results.found:
            results.note_loss(last_key(key), _too_old(results, key))
            results.lost += [_too_old(results, key)] * (run is not None)


def _add_join_slot(results: EarlierResults, state: ClusterState, join_uid: str, join_slot: JoinSlot) -> None:
    """Add the results of the flows before a join."""
    for key, result in results_of_join_slot(state, join_uid, join_slot.slot_ms).items():
        if result:
            _add_before_join(results, key, result)
        else:
            why = f"the results before a join are limited to {RESULTS_PER_FLOW_BYTES_MAX} bytes"
            results.note_loss(key, f"the result of {results.name(key)} was dropped: {why}")
    for end in join_slot.ends:
        results.add(end.job_key, Step(end.run_id, state=end.state, reason=end.reason))
        _note_old_success(results, state, end.job_key, end.reason)
        if not end.flow and end.state is RunState.SUCCEEDED and _leaves_results(state, end.job_key):
            why = f"the flow of {results.name(end.job_key)} is no longer kept, and neither is its result"
            results.note_loss(end.job_key, why)
        known = find_flow(state, end.flow) if end.flow else None
        for key, step in known.steps.items() if known is not None else ():
            if step.state is RunState.SUCCEEDED:
                results.note_drop(last_key(key), step.reason)


def _keep_list(results: EarlierResults, state: ClusterState, key: str, join: Run | None) -> None:
    if replaced := replaced_list(state, key, join):
        results.run_ids[key], result = replaced
        _add_before_join(results, key, result)


def _add_before_join(results: EarlierResults, key: str, result: str) -> None:
    if result == LIST_NOT_KEPT:
        results.found.pop(key, None)
        results.note_loss(key, f"{results.name(key)} was repeated, and the list of the parts is no longer kept")
    else:
        results.found[key] = result


def _steps_before_repeated(
    results: EarlierResults, state: ClusterState, job: Job, run: Run | None
) -> dict[str, Step] | None:
    """Return the steps of the flow in which the run that this one repeats was a step, without it and the later steps.

    Returns no steps if the run repeats no step of a flow, and None if that flow is no longer kept.
    """
    flow_id = ""
    while run is not None and (cause := parts_of(run.cause))[:1] == ["cause_again"]:
        run = find_run(state, cause[1])
        flow_id = run.flow if run is not None else flow_of_slot(state, job, cause[1])
        if run is None and not flow_id:
            return None
        if run is not None and flow_id not in ("", ALONE, run.id):
            break  # otherwise this run may itself repeat a step outside its flow
    if flow_id in ("", ALONE):
        return {}
    known = find_flow(state, flow_id)
    if known is None:
        return None
    results.flow, later = known.flow, steps_behind(state, job.key)
    return {key: step for key, step in known.steps.items() if key != job.key and key not in later}


def _leaves_results(state: ClusterState, key: str) -> bool:
    """Return whether the job's last run has left a JSON object as its result, or had `for_each`.

    Other JSON values do not count, so that a later step which expects no result is not told that one is missing.
    """
    last = last_ended_run(state, state.job_uids.get(key, ""))
    if last is None or last.elements is not None:
        return last is not None
    results = [attempt.result for attempt in last.tries if attempt.result]
    return any(result.startswith("{") for result in results) if state.level in rules.STEP_VALUES else bool(results)
