"""Decides whether a step of a flow runs or is skipped, based on the outcomes of the steps before it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import lru_cache
from graphlib import TopologicalSorter
from typing import Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.model.dependencies import NOT_NEEDED
from peercron.core.model.flows import Step
from peercron.core.model.policies import Require
from peercron.core.model.runs import Run, RunState
from peercron.core.names import short_name
from peercron.core.queries.flows.jobs_of_flow import awaited, has_left, steps_behind
from peercron.core.queries.flows.joins import find_join_slot, job_of
from peercron.core.queries.flows.packed_flows import KnownFlow
from peercron.core.queries.flows.part_plans import is_success_outdated
from peercron.core.queries.slots.admission import origin_of, success_of
from peercron.core.reasons import code_of, coded, parts_of
from peercron.core.row_copies import replace

#: Stands for a step that a retry would end without an attempt.
_ENDED: Final = Step("", state=RunState.SKIPPED, ended_ms=1)


class Decision(NamedTuple):
    """The decision about a step whose turn has come."""

    #: Why the step is skipped. Empty: the step runs.
    why_not: str = ""
    #: `failed` and `needless` are explained in `model.flows.Step`.
    failed: bool = False
    needless: bool = False


def decide(require: Require, step: Step | None, before: Mapping[str, Step], awaited: int) -> Decision | None:
    """Decide whether a step runs or is skipped. Return None if it must still wait for earlier steps to end.

    A step can run more than once in a flow. With require = any_succeeded, it runs again as soon as one earlier step has
    a new success. Otherwise, it runs again only after all its earlier steps have run again.

    Args:
        require: the step's condition on the earlier steps.
        step: the step's newest run in this flow. None: the step has not run yet.
        before: the earlier steps that have begun, by job key.
        awaited: how many earlier steps the step waits for, including those that have not begun.
    """
    ends = new_ends(require, step, before)
    if require is Require.ANY_SUCCEEDED:
        if any(end.state is RunState.SUCCEEDED for end in ends.values()):
            return Decision()
        if step is not None or len(ends) < awaited:
            return None
        return Decision(_unmet(require, ends), failed=any(end.failed for end in ends.values()))
    if len(ends) < awaited:
        return None
    counting = {key: end for key, end in ends.items() if not end.needless}
    failed = any(end.failed for end in counting.values())
    if not counting or (require is Require.ANY_FAILED and not failed):
        return Decision(NOT_NEEDED, needless=True)
    if require is Require.ALL_SUCCEEDED and (why_not := _unmet(require, counting)):
        return Decision(why_not, failed=failed)
    return Decision()


def new_ends(require: Require, step: Step | None, before: Mapping[str, Step]) -> dict[str, Step]:
    """Return the earlier steps that have ended, and whose outcomes this step has not used yet.

    Once a step has run or was skipped, `step.after` lists the runs whose outcomes it used. From then on, only newer
    runs of the same jobs count. With require = any_succeeded, every run that is not in the list counts.
    """
    ended = {key: end for key, end in before.items() if end.ended_ms}
    if step is None:
        return ended
    jobs = {run_id.partition("/")[0] for run_id in step.after}
    return {
        key: end
        for key, end in ended.items()
        if end.run_id not in step.after and (require is Require.ANY_SUCCEEDED or end.run_id.partition("/")[0] in jobs)
    }


def steps_to_retry(state: ClusterState, known: KnownFlow, start: str = "") -> list[str]:
    """Return the keys of the jobs that a retry of a flow runs again, in order.

    The retry runs the job with the key `start`, and all jobs after it. If `start` is empty, the retry runs the
    unsuccessful jobs and all jobs after them. If a job of the retry waits for a job that has no step in the flow yet,
    the retry also runs that missing job and all jobs after it.

    A job is left out if it was deleted, or if a change of `after` has moved it to another flow. In an unrepaired
    flow without a schedule, the jobs that the flow has never had then run instead.
    """
    first = known.flow.job_key
    if first not in state.job_uids:
        return []
    order = [first, *steps_behind(state, first)]
    if start:
        chosen = {start}
    else:
        chosen = {key for key, s in known.steps.items() if s.state is not RunState.SUCCEEDED and not s.needless}
        if waits_for_repair(state, known):
            chosen = {
                key for key in chosen if known.steps[key].state is not RunState.SKIPPED or not known.steps[key].failed
            }
            chosen.discard(first)
    staying = {key for key in chosen if not has_left(state, first, key)}  # it may now come before the first job
    row = state.unrepaired_flows.get(known.flow.job_uid, {}).get(known.flow.id)
    if staying != chosen and not start and row is not None and row.is_requested:  # new steps may have their work
        staying.update(key for key in order if key not in known.steps)
    chosen = staying
    behind: set[str] = set()
    for key in (*order, *chosen):
        # If a job is in `behind`, all jobs after it are there too, so they need no second search.
        if key in chosen and key in state.job_uids and key not in behind:
            behind.update(steps_behind(state, key))
    chosen |= behind
    left = [key for key in order if key in chosen and key != start]
    while left:
        for upstream in awaited(state, first, left.pop()):
            if upstream not in known.steps and upstream not in chosen:
                new = {upstream, *steps_behind(state, upstream)} - chosen
                chosen |= new
                left += new
    return [key for key in order if key in chosen]


def without_successes(
    state: ClusterState, known: KnownFlow, again: list[str], start: str = "", merged: Collection[str] = ()
) -> list[str]:
    """Return the steps in `again`, the result of `steps_to_retry`, that can get an attempt.

    A step that has succeeded is left out, unless the retry starts from a successful step. The success may belong to
    another flow of the slot, such as the flow of a backfill.
    `merged`: keys of further steps, whose success only the history has.
    """
    done = {key for key, step in known.steps.items() if step.state is RunState.SUCCEEDED}
    if not again or start in done:
        return again
    done.update(merged)
    origin_id = origin_of(state, known.flow.id, slot_ms=known.flow.slot_ms, created_ms=known.flow.created_ms)
    upstreams = {key: () if key == start else awaited(state, known.flow.job_key, key) for key in again}
    upstreams[known.flow.job_key] = ()
    outcomes, chosen, left, forced = dict(known.steps), set(again), set[str](), set[str]()
    for key in filter(chosen.__contains__, TopologicalSorter(upstreams).static_order()):
        definition, before = job_of(state, key).definition, upstreams[key]
        is_open = not left.isdisjoint(before)  # the outcome of a step before it is not known yet
        if before and not is_open:
            ends = {each: outcomes[each] for each in before if each in outcomes}
            decision = decide(definition.require, None, ends, len(before))
            if decision is not None and decision.why_not:
                outcomes[key] = replace(_ENDED, failed=decision.failed, needless=decision.needless)
                continue
        run = _run_of_retry(state, known, key, origin_id)
        is_done = key in done or bool(success_of(state, run))
        each = definition.for_each
        has_parts = (
            is_done
            and each is not None
            and (each.step in left or (key not in merged and is_success_outdated(state, each, run)))
        )
        if has_parts or not forced.isdisjoint(before):
            forced.add(key)
        is_rerun = definition.require is Require.ANY_FAILED or (definition.require is Require.ANY_SUCCEEDED and is_open)
        if not is_done or key in forced or (before and is_rerun):
            left.add(key)
        else:
            outcomes[key] = replace(_ENDED, state=RunState.SUCCEEDED)
    return [key for key in again if key in left]


def _run_of_retry(state: ClusterState, known: KnownFlow, key: str, origin_id: str) -> Run:
    """Return a stand-in for the run that a retry of the flow would create, for the checks of admission."""
    flow, run_id = known.flow, known.steps.get(key, _ENDED).run_id
    run = Run(run_id, state.job_uids[key], key, flow.slot_ms, False, RunState.QUEUED, state.now_ms)
    return replace(run, flow=flow.id, is_repair=True, origin=origin_id)


def waits_for_repair(state: ClusterState, known: KnownFlow) -> bool:
    """Return whether a flow begins with a join that was skipped because of a job before it.

    A retry of the flow leaves the join out, because it would run without that job's work.
    """
    step = known.steps.get(known.flow.job_key)
    is_skipped = step is not None and step.state is RunState.SKIPPED and code_of(step.reason).startswith("upstream")
    return is_skipped and find_join_slot(state, known.flow.job_uid, known.flow.slot_ms) is not None


def _unmet(require: Require, ends: Mapping[str, Step]) -> str:
    """Return a reason that names the unsuccessful steps, and says why the first skipped step was skipped.

    Return "" if all steps have succeeded.
    """
    unsuccessful = {key: end for key, end in ends.items() if end.state is not RunState.SUCCEEDED}
    if not unsuccessful:
        return ""
    named = ", ".join([f"{short_name(key)} {end.state.value}" for key, end in unsuccessful.items()])
    skipped = next((end for end in unsuccessful.values() if end.state is RunState.SKIPPED), None)
    if skipped is None:
        return coded("upstream", named, require.value)
    return coded("upstream_since", named, require.value, origin(skipped.reason))


@lru_cache(maxsize=1)  # a thousand steps can end for the same reason
def origin(reason: str) -> str:
    """Return the root cause of a chain of skipped steps. `reason` is the reason of any step in the chain."""
    parts = parts_of(reason)
    if parts[:1] == ["upstream"]:
        return parts[1]
    return parts[3] if parts[:1] == ["upstream_since"] else reason
