"""At the feature level of a release, `apply` gives the same results and the same state as in that release's wheel.

That includes all texts in the state. If a test here fails, a change of `apply` lacks a rule; see `core.rules`.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.apply.administration.audit import apply_for
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refused, Verdict
from peercron.core.commands import Command, Proposal
from peercron.core.commands.members import OpenSession
from peercron.core.commands.tokens import CreateToken
from peercron.core.commands.workers import OpenWorkerSession
from peercron.core.feature_level import level_of, row_in_level
from peercron.core.limits import UNCLAIMED_JOB_KEPT_MS
from peercron.core.model.tokens import Scope
from peercron.formats.wire.codec import pack_proposal
from tests.core.builders import NOW, info
from tests.core.cluster_at_limits import BusyCluster
from tests.core.random_alerts import some_alert_command
from tests.core.random_application_jobs import some_command_with_applications
from tests.core.random_commands import some_command
from tests.core.random_workers import some_command_with_workers
from tests.core.recording import Recording, Step
from tests.core.test_golden_results import GENERATORS, SENDERS
from tests.core.worker_builders import GROUPS, digest_of, opening
from tests.upgrade.fingerprints import Fingerprints
from tests.upgrade.invalid_commands import INVALID_COMMANDS
from tests.upgrade.release_process import ReleaseProcess
from tests.upgrade.releases import WITH_WHEEL

pytestmark = pytest.mark.processes

RANDOM_STEPS, CLUSTER_STEPS = 400, 700


class Comparison:
    """Applies commands with this version, and compares the results with those of a release."""

    def __init__(self, test: str, process: ReleaseProcess) -> None:
        self.release, self._test, self._process = process.release, test, process
        self.steps: list[Step] = []
        self._fingerprints = Fingerprints(self.release.level)
        self._ours: list[bytes] = []

    def apply(self, state: ClusterState, command: Command, now_ms: int, sender: str = "") -> Verdict | None:
        """Apply and record a command. Returns None, and does nothing, if the release does not know the command.

        Nodes open their sessions with the release's feature level at most, so the cluster never rises above it.
        """
        level = self.release.level
        if isinstance(command, OpenSession | OpenWorkerSession):
            known = row_in_level(command.info, level)
            command = replace(command, info=replace(known, level=min(known.level, level)))
        if level_of(command) > level:
            return None
        self.steps.append(("apply", pack_proposal(Proposal("m", 1, len(self.steps), 0, command)), now_ms, sender))
        verdict = apply_for(state, sender, command, partial(apply, state, command, now_ms))
        self._ours.append(self._fingerprints.of(verdict, state))
        return verdict

    def check(self) -> None:
        """Fail at the first command after which the release has another result or another state."""
        if difference := self._process.difference(Recording(self._test, tuple(self.steps)), self._ours):
            pytest.fail(difference)


@pytest.fixture(params=WITH_WHEEL, ids=lambda release: release.name)
def comparison(request: pytest.FixtureRequest, process_of) -> Comparison:
    return Comparison(request.node.name, process_of(request.param))


def seeds(quick: int, total: int) -> list[object]:
    """Return the seeds below `total`. Those from `quick` on are exhaustive."""
    return [pytest.param(seed, marks=() if seed < quick else pytest.mark.exhaustive) for seed in range(total)]


@pytest.mark.parametrize("seed", seeds(2, 20))
def test_random_commands_give_the_same_state(comparison: Comparison, seed: int) -> None:
    dice, state, now_ms = Random(seed), ClusterState(), 1_000_000
    while len(comparison.steps) < RANDOM_STEPS:
        now_ms += dice.choice((0, 0, 1, 400, 1_000, 5_000, 5_000, dice.choice((1, 4_000_000))))
        some = some_alert_command if dice.random() < 0.15 else some_command
        comparison.apply(state, some(dice, state), now_ms)
    assert state.level == comparison.release.level
    comparison.check()


@pytest.mark.parametrize("seed", seeds(1, 10))
def test_a_busy_cluster_has_the_same_state(comparison: Comparison, seed: int) -> None:
    """A planner and nodes propose valid commands, so runs and flows get further than with random commands alone."""

    class Compared(BusyCluster):
        def apply(self, command: Command) -> None:
            verdict = comparison.apply(self.state, command, self.now_ms)
            if hasattr(self, "planner"):
                self.planner.settle(command, verdict)

    cluster = Compared(Random(seed))
    while len(comparison.steps) < CLUSTER_STEPS:
        cluster.turn()
    assert cluster.state.level == comparison.release.level
    comparison.check()


def first_commands(*, has_workers: bool) -> list[Command]:
    """Return the commands that give a cluster its members, and on request its tokens and workers."""
    if not has_workers:
        return [OpenSession(info(name), 1) for name in "ab"]
    return [
        OpenSession(info("a"), 1),
        CreateToken("admin", digest_of("admin"), (Scope.ADMIN,)),
        *[CreateToken(f"{group}-hosts", digest_of(group), (Scope.WORKER,), 0, group) for group in GROUPS],
        *[opening(name, runs_max=1) for name in "pqr"],
    ]


@pytest.mark.parametrize("seed", seeds(1, 10))
@pytest.mark.parametrize(
    ("comparison", "subject"),
    [
        pytest.param(release, subject, id=f"{release.name}-{subject.removesuffix('.txt')}")
        for release in WITH_WHEEL
        for subject in GENERATORS.get(release.level, ())
        # These generators also change the state without a command. The golden results cover them.
        if subject not in ("recoveries.txt", "lost_time.txt")
    ],
    indirect=["comparison"],
)
def test_commands_of_each_subject_give_the_same_state(comparison: Comparison, subject: str, seed: int) -> None:
    """The commands have senders, because revisions store their authors. The golden results use other seeds."""
    generators = GENERATORS[comparison.release.level][subject][0]
    dice, state, now_ms = Random(100 + seed), ClusterState(), NOW
    for command in first_commands(has_workers=some_command_with_workers in generators):
        assert isinstance(comparison.apply(state, command, now_ms), Done)
    for step in range(RANDOM_STEPS):
        now_ms += dice.choice((0, 0, 1, 400, 1_000, 5_000, dice.choice((1, 1, 1, 4_000_000))))
        if some_command_with_applications in generators and step % 100 == 80:
            now_ms += UNCLAIMED_JOB_KEPT_MS
        comparison.apply(state, generators[step % len(generators)](dice, state), now_ms, dice.choice(SENDERS))
    assert state.level == comparison.release.level
    comparison.check()


def test_invalid_commands_are_refused_with_the_same_texts(comparison: Comparison) -> None:
    state = ClusterState()
    comparison.apply(state, OpenSession(info("a"), 1), NOW)
    assert state.level == comparison.release.level
    for command in INVALID_COMMANDS:
        verdict = comparison.apply(state, command, NOW)
        assert isinstance(verdict, Refused) or state.level > 2, command  # some are valid from level 3 on
    comparison.check()
