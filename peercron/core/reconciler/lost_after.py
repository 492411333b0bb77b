"""Chooses the `lost_after` of an attempt: how long it outlives its node's session.

A large value saves the attempt's work in an outage. It also delays the failover if the host is gone for good.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, is_plain_standby
from peercron.core.model.policies import Guarantee, Mode
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.workers import Worker
from peercron.core.queries.nodes.member_names_and_sessions import node_of
from peercron.core.schedule.slot_distance import slot_distance_ms

#: The default `lost_after`, which an attempt has as soon as it is granted. Waiting pays, because hosts stall more often
#: than they die, and a new attempt would repeat the work done so far.
DEFAULT_MS: Final = 30_000
#: Waiting for an attempt must not cost a job many slots. So the default `lost_after` is at most the distance between
#: two slots, and is 0 if the slots are closer than this.
SLOT_DISTANCE_MS_MIN: Final = 5_000
#: An attempt that has been running for one of these durations asks for that duration as its `lost_after`.
STEPS_MS: Final = (10_000, 30_000, 120_000, 300_000)
#: For a run or a part that no other node can take, and that holds nothing for which other jobs wait.
ONE_NODE_MS: Final = 24 * 3_600_000
#: For `at_most_once`: the run would not start again, so losing it early gains nothing.
AT_MOST_ONCE_MS: Final = 300_000
#: A run that has lost this many started attempts may overload its host at once. So it begins with AFTER_LOSSES_MS.
LOSSES: Final = 2
AFTER_LOSSES_MS: Final = 30_000
#: The least value while the node restarts.
RESTART_MS: Final = 60_000


class LostAfterRange(NamedTuple):
    """The values that an attempt may ask for. Within this range, its age decides."""

    least_ms: int = 0
    most_ms: int = 0

    def wanted_ms(self, age_ms: int, *, restarts: bool = False) -> int:
        """Return the value for an attempt that started `age_ms` ago. `restarts`: its node is restarting."""
        by_age_ms = max([step_ms for step_ms in STEPS_MS if step_ms <= age_ms], default=0)
        return min(self.most_ms, max(self.least_ms, by_age_ms, RESTART_MS if restarts else 0))

    @property
    def longest_ms(self) -> int:
        """Return the largest value that an attempt of any age asks for."""
        return self.wanted_ms(max(STEPS_MS), restarts=True)


def lost_after_range(state: ClusterState, run: Run) -> LostAfterRange:
    """Return the range for the run's live attempt."""
    definition = run.definition
    assert definition is not None, "a run has a definition from its first attempt on"
    if state.level not in rules.LOST_AFTER or definition.mode is Mode.SLICE:
        return LostAfterRange()
    if definition.lost_after_ms is not None:
        own_ms = _within_timeout(definition, definition.lost_after_ms)
        return LostAfterRange(own_ms, own_ms)
    if is_plain_standby(definition):
        return LostAfterRange()  # the purpose of this mode is a quick takeover
    # A timeout does not shorten the default: the attempt may have succeeded, and only its report is late.
    default_ms = _default_ms(run, definition) if state.level in rules.PATIENCE else 0
    least_ms = _within_timeout(definition, _least_ms(state, run, definition))
    return LostAfterRange(max(default_ms, least_ms), max(default_ms, _within_timeout(definition, ONE_NODE_MS)))


def granted_lost_after_ms(state: ClusterState, run: Run) -> int:
    """Return the value that the run's new attempt has from its grant on.

    The node may be dead already. So unless the job has its own value, anything above the default needs the report of
    the start. Otherwise a part that was given to a dead host would hold up its job for a day.
    """
    most_ms, definition = node_of(state, run.attempts[-1].member).info.lost_after_max_ms, run.definition
    if not most_ms or definition is None:
        return 0
    first_ms = max(first_lost_after_ms(run, definition), _after_losses_ms(run))
    return min(most_ms, first_ms, lost_after_range(state, run).least_ms)


def first_lost_after_ms(run: Run, definition: Definition) -> int:
    """Return the largest value that the grant of the run's first attempt can have, on any node."""
    if definition.lost_after_ms is not None:
        return definition.lost_after_ms
    return 0 if definition.mode is Mode.SLICE or is_plain_standby(definition) else _default_ms(run, definition)


def _default_ms(run: Run, definition: Definition) -> int:
    if definition.together_on:  # its slots would wait as long for the move of all jobs
        return DEFAULT_MS
    distance_ms = slot_distance_ms(definition.trigger, run.job_uid)
    return min(DEFAULT_MS, distance_ms) if distance_ms >= SLOT_DISTANCE_MS_MIN else 0


def _within_timeout(definition: Definition, value_ms: int) -> int:
    return min(value_ms, definition.timeout_ms + definition.kill_grace_ms) if definition.timeout_ms else value_ms


def _least_ms(state: ClusterState, run: Run, definition: Definition) -> int:
    if _has_one_node(state, run, definition):
        return ONE_NODE_MS
    if definition.guarantee is Guarantee.AT_MOST_ONCE:
        return AT_MOST_ONCE_MS
    return _after_losses_ms(run)


def _after_losses_ms(run: Run) -> int:
    if len(run.attempts) < LOSSES:
        return 0
    losses = sum(each.state is AttemptState.LOST and each.started_ms is not None for each in run.attempts)
    return AFTER_LOSSES_MS if losses >= LOSSES else 0


def _has_one_node(state: ClusterState, run: Run, definition: Definition) -> bool:
    """Return whether no other node can take the work, no other job waits for it, and a reboot would be noticed."""
    if not run.parent and len(definition.nodes) != 1:
        return False
    node = node_of(state, run.attempts[-1].member)
    if definition.lock or definition.pool or run.delivery or not node.info.machine:
        return False
    if run.parent:
        stays = definition.mode is Mode.PARALLEL and not (definition.count or definition.has_numbered_shards)
        returns = not (isinstance(node, Worker) and node.ephemeral)
        return returns and (stays or len(definition.nodes) == 1)
    job = state.jobs.get(run.job_uid)
    return job is None or job.definition.nodes == definition.nodes
