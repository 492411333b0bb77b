"""A node must be healthy for a while before a standby job returns to it, and longer after several failures."""

from __future__ import annotations

import pytest

from peercron.core.limits import FAILBACK_HOLD_MS_MAX, FLAP_FORGOTTEN_MS
from peercron.core.model.health_checks import Check, CommandProbe, Opinion
from peercron.core.model.placement_history import Wellness
from peercron.core.placement.fail_back_delay import after_failure, health_history, hold_ms
from tests.core.builders import HOUR, NOW, SECOND, cluster, definition, put

WEB, DISK = Check("web", CommandProbe(("true",))), Check("disk", CommandProbe(("true",)))


def test_a_node_is_healthy_since_the_last_change_of_its_session_or_its_checks() -> None:
    state = cluster("a", "b")
    job = put(state, checks=(WEB, DISK))
    node = state.members["id-a"]
    assert health_history(state, job.definition, node) == Wellness(NOW)
    state.health[job.uid] = {
        ("web", "id-a", "id-a"): Opinion(well=True, since_ms=NOW + 5),
        ("disk", "id-a", "id-a"): Opinion(well=True, since_ms=NOW + 3),
        ("web", "id-b", "id-b"): Opinion(well=True, since_ms=NOW + 9),
    }
    assert health_history(state, job.definition, node) == Wellness(NOW + 5)
    state.wellness["id-a"] = Wellness(NOW + 7, 2, NOW + 6)
    assert health_history(state, job.definition, node) == Wellness(NOW + 7, 2, NOW + 6)


@pytest.mark.parametrize(
    ("falls", "since_ms", "counted"),
    [(0, 1, 1), (1, FLAP_FORGOTTEN_MS - 1, 2), (1, FLAP_FORGOTTEN_MS, 1), (4, 0, 5)],
)
def test_failures_count_together_if_they_follow_each_other_soon(falls: int, since_ms: int, counted: int) -> None:
    now_ms = NOW + since_ms
    assert after_failure(Wellness(NOW, falls, NOW), now_ms) == Wellness(now_ms, counted, now_ms)


@pytest.mark.parametrize(
    ("asked_ms", "falls", "held_ms"),
    [
        (SECOND, 1, SECOND),
        (SECOND, 2, 2 * SECOND),
        (SECOND, 6, 32 * SECOND),
        (SECOND, 7, 32 * SECOND),
        (HOUR // 2, 4, FAILBACK_HOLD_MS_MAX),
        (3 * HOUR, 4, 3 * HOUR),
    ],
)
def test_each_further_failure_doubles_the_time_up_to_a_limit(asked_ms: int, falls: int, held_ms: int) -> None:
    assert hold_ms(definition(failback_after_ms=asked_ms), falls) == held_ms
