"""Mode slice with on_absent = fill: the next node in the order stands in for the owner of a slice."""

from __future__ import annotations

import pytest

from peercron.core.commands.members import ExpireSession
from peercron.core.model.policies import Mode, OnAbsent, Retry, RetryOn
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.placement import choose
from peercron.core.reasons import words
from tests.core.builders import NOW, SECOND, cluster, definition, done, put

OWN = "the slice belongs to this node"


@pytest.mark.parametrize(
    ("slot_ms", "offline", "failed_on", "node", "why"),
    [
        (0, "", "", "a", OWN),
        (10 * SECOND - 1, "", "", "a", OWN),
        (10 * SECOND, "", "", "b", OWN),
        (20 * SECOND, "", "", "c", OWN),
        (30 * SECOND, "", "", "a", OWN),
        (10 * SECOND, "b", "", "c", "stands in for b, which owns the slice"),
        (20 * SECOND, "c", "", "a", "stands in for c, which owns the slice"),
        (10 * SECOND, "bc", "", "a", "stands in for b, which owns the slice"),
        (10 * SECOND, "", "b", "c", "stands in for b, which owns the slice"),
    ],
)
def test_the_owner_of_the_slice_or_the_next_node_in_order_gets_the_run(
    slot_ms: int, offline: str, failed_on: str, node: str, why: str
) -> None:
    state = cluster("c", "b", "a")
    changes = {"mode": Mode.SLICE, "slice_ms": 10 * SECOND, "on_absent": OnAbsent.FILL, "nodes": ("a", "b", "c")}
    job = put(state, **changes)
    for name in offline:
        done(state, ExpireSession(f"id-{name}", 1))
    attempts = tuple([Attempt(1, f"id-{name}", 1, 1, AttemptState.FAILED, NOW) for name in failed_on])
    retried = definition(retry=Retry(1, on=RetryOn.OTHER_NODE))
    run = Run("1/1", job.uid, job.key, slot_ms, False, RunState.QUEUED, NOW, attempts, definition=retried)
    choice = choose(state, job, run)
    assert choice.member is not None
    assert (choice.member.info.name, words(choice.why)) == (node, why)
