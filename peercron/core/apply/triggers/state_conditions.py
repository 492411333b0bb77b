"""Starts jobs when their conditions on keys of the shared state become true.

A condition is evaluated before and after each change of a key that it reads.
"""

from __future__ import annotations

from peercron.core.apply.triggers.events import run_on_event
from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.state_conditions import holds
from peercron.core.model.triggers import ConditionTrigger
from peercron.core.queries.jobs.jobs_by_topic import key_topic
from peercron.core.reasons import coded


def evaluate_conditions(state: ClusterState, namespace: str, key: str) -> dict[str, bool]:
    """Evaluate the conditions of all jobs that depend on this key. Returns job uid -> whether the condition is true.

    Call this before the key changes, and pass the result to `run_if_now_true` afterwards.
    """
    listeners = state.listening.get(key_topic(namespace, key))
    return {uid: _holds(state, uid) for uid in listeners} if listeners else {}


def run_if_now_true(state: ClusterState, namespace: str, key: str, before: dict[str, bool]) -> None:
    """Start every job whose condition holds now and did not hold before the key changed. `before`: the result of
    `evaluate_conditions`.
    """
    for uid, held in before.items():
        if not held and _holds(state, uid):
            run_on_event(state, state.jobs[uid], coded("cause_condition", namespace, key, state.index))


def _holds(state: ClusterState, uid: str) -> bool:
    trigger = state.jobs[uid].definition.trigger
    assert isinstance(trigger, ConditionTrigger), "only jobs with a condition listen to keys"
    return holds(trigger.condition, lambda namespace, key: _value_of(state, namespace, key), state.level)


def _value_of(state: ClusterState, namespace: str, key: str) -> bytes | None:
    entry = state.keys.get(namespace, {}).get(key)
    return entry.value if entry is not None else None
