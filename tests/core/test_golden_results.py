"""Commands have the same results in all builds of a feature level, because these builds can work in one cluster.

If you change results on purpose, and the level is not released yet, run `python -m tests.core.golden`. In a released
level, a rule cannot change. Add the new rule to the next level instead, and choose between the rules by `state.level`.
"""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import blake2b
from itertools import zip_longest
from pathlib import Path
from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Verdict
from peercron.core.commands import Command
from tests.core import builders
from tests.core.cluster_at_limits import BusyCluster, lower_limits
from tests.core.random_commands import some_command
from tests.core.state_digest import digest, plain
from tests.core.test_simulated_cluster import MissingLeader, Play, UnstableNodes

GOLDEN = Path(__file__).parent / "golden"
#: File with the results of random commands, number of seeds, and number of commands per seed. Many of the commands are
#: refused.
COMMANDS, SEEDS, STEPS = "random_commands.txt", 40, 300
#: File with results -> simulated cluster with a planner and nodes. Nearly all of its commands are valid.
CLUSTERS = {"cluster.txt": Play, "unstable_nodes.txt": UnstableNodes, "missing_leader.txt": MissingLeader}
#: Number of turns of each of these clusters.
TURNS = 1_500
#: For clusters with low limits: the file with their results, the number of seeds, and the number of turns per seed.
LIMITS, BUSY_SEEDS, BUSY_TURNS = "low_limits.txt", 4, 500
#: Each line of the files covers this many commands.
BLOCK = 25
#: The feature level of the members in these files.
LEVEL = 3


@pytest.fixture(autouse=True)
def members_of_that_level(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(builders, "LEVEL", LEVEL)


class Results:
    """One line for every BLOCK commands, with a digest of the state and of all commands and results so far."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self._hasher, self._count = blake2b(digest_size=6), 0

    def add(self, state: ClusterState, command: Command, verdict: Verdict) -> None:
        # `plain` leaves out fields of newer feature levels that have their default values.
        self._hasher.update(repr((plain(command), plain(verdict))).encode())
        self._count += 1
        if self._count % BLOCK == 0:
            self._hasher.update(digest(state).encode())
            self.lines.append(f"{self._count} {self._hasher.hexdigest()} {type(command).__name__}")


def results_of_random_commands() -> Iterator[str]:
    for seed in range(SEEDS):
        dice, state, now_ms, results = Random(seed), ClusterState(), 1_000_000, Results()
        for _ in range(STEPS):
            now_ms += dice.choice((0, 0, 1, 400, 1_000, 5_000, 5_000, dice.choice((1, 4_000_000))))
            command = some_command(dice, state)
            results.add(state, command, apply(state, command, now_ms))
        yield from [f"seed {seed}, command {line}" for line in results.lines]


def results_of_cluster(scene: type[Play], seed: int = 1, turns: int = TURNS) -> Iterator[str]:
    """Simulate a cluster, and yield the results of its commands. Its planner and its nodes propose many of them."""
    results = Results()

    class Recorded(scene):  # type: ignore[misc, valid-type]
        def apply(self, command: Command) -> None:
            verdict = apply(self.state, command, self.now_ms)
            results.add(self.state, command, verdict)
            if hasattr(self, "planner"):
                self.planner.settle(command, verdict if self.dice.random() < 0.9 else None)

    play = Recorded(Random(seed))
    for _ in range(turns):
        play.turn()
        yield from [f"command {line}" for line in results.lines]
        results.lines.clear()


def results_of_busy_clusters() -> Iterator[str]:
    """Yield the results of clusters with low limits. Call `lower_limits` first."""
    for seed in range(BUSY_SEEDS):
        for line in results_of_cluster(BusyCluster, seed, BUSY_TURNS):
            yield f"seed {seed}, {line}"


def golden(name: str) -> list[str]:
    return (GOLDEN / name).read_text().splitlines()


def first_difference(lines: Iterator[str], expected: list[str]) -> str:
    """Describe the first block whose results are not the expected ones. Returns an empty text if there is none."""
    for line, wanted in zip_longest(lines, expected):
        if line != wanted:
            return f"the results differ in the {BLOCK} commands that end with {line} (expected: {wanted})"
    return ""


def test_random_commands_have_the_same_results_as_before() -> None:
    assert first_difference(results_of_random_commands(), golden(COMMANDS)) == ""


@pytest.mark.parametrize("name", CLUSTERS)
def test_a_cluster_plans_and_runs_the_same_as_before(name: str) -> None:
    assert first_difference(results_of_cluster(CLUSTERS[name]), golden(name)) == ""


def test_users_who_reach_the_limits_get_the_same_results_as_before(monkeypatch: pytest.MonkeyPatch) -> None:
    lower_limits(monkeypatch)
    assert first_difference(results_of_busy_clusters(), golden(LIMITS)) == ""
