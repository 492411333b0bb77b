"""Commands have the same results in all builds of a feature level, because these builds can work in one cluster.

If you change results on purpose, and the level is not released yet, run `python -m tests.core.golden`. In a released
level, a rule cannot change. Add a rule of the next level to `core.rules` instead.
The files in `golden` have the results of level 3, and those in `golden/level_N` the results of level N.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from hashlib import blake2b
from itertools import zip_longest
from pathlib import Path
from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.apply.administration.audit import apply_for
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Verdict
from peercron.core.commands import COMMANDS as DECLARED
from peercron.core.commands import Command
from peercron.core.commands.snapshot_restore import StopAwaitingWorkers
from peercron.core.feature_level import SINCE
from peercron.core.limits import UNCLAIMED_JOB_KEPT_MS
from peercron.core.model.members import Configuration
from tests.core import builders, random_level_6
from tests.core.cluster_at_limits import BusyCluster, lower_limits
from tests.core.random_alerts import some_alert_command
from tests.core.random_application_jobs import some_command_with_applications
from tests.core.random_commands import some_command, some_command_with_files
from tests.core.random_joins import some_command_with_joins
from tests.core.random_long_runs import some_command_with_long_runs
from tests.core.random_lost_time import some_lost_time
from tests.core.random_pools import some_pool_command
from tests.core.random_revisions import some_command_with_revisions
from tests.core.random_schedules import some_command_with_schedules
from tests.core.random_watched_files import some_command_with_watched_files
from tests.core.random_workers import some_command_with_workers
from tests.core.state_digest import digest, plain
from tests.core.test_simulated_cluster import MissingLeader, Play, UnstableNodes
from tests.core.worker_builders import with_workers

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

Generator = Callable[[Random, ClusterState], Command]
#: File in `level_4` -> the generators of its commands, which take turns, and its seeds.
GENERATORS_OF_4: dict[str, tuple[tuple[Generator, ...], Iterable[int]]] = {
    "random_commands.txt": ((some_command,), range(3)),
    "alerts.txt": ((some_command, some_command, some_alert_command), range(3)),
    "applications.txt": ((some_command_with_applications,), range(3)),
    "joins.txt": ((some_command_with_joins,), range(2)),
    "long_runs.txt": ((some_command_with_joins, *[some_command_with_long_runs] * 2), (0, 8, 7)),
    "revisions.txt": ((some_command_with_revisions,), range(3)),
    "schedules.txt": ((some_command_with_schedules,), range(3)),
    "workers.txt": ((some_command_with_workers,), range(5)),
}


def _recovery_or_end_of_its_wait(dice: Random, state: ClusterState) -> Command:
    if dice.random() < 0.1:
        configure(state, Configuration(tuple(state.seats.values()), state.recoveries + 1))
        return some_command_with_workers(dice, state)
    return StopAwaitingWorkers(state.generation)


GENERATORS_OF_5 = GENERATORS_OF_4 | {
    "files.txt": ((some_command_with_files,), range(3)),
    "recoveries.txt": ((*[some_command_with_workers] * 5, _recovery_or_end_of_its_wait), range(3)),
}
GENERATORS_OF_6 = GENERATORS_OF_5 | {
    "backfills.txt": ((random_level_6.some_command_with_backfills,), range(2)),
    "calls.txt": ((random_level_6.some_command_with_calls,), range(2)),
    "parts.txt": ((random_level_6.some_command_with_parts,), range(2)),
    "pools.txt": ((some_pool_command,), range(3)),
    "rewinds.txt": ((*[some_command_with_schedules] * 9, random_level_6.some_rewind), range(3)),
    "teams.txt": ((random_level_6.some_command_with_teams,), range(2)),
}
GENERATORS_OF_7 = GENERATORS_OF_6 | {
    "lost_time.txt": ((*[some_command_with_joins] * 6, some_lost_time), range(3)),
    "watched_files.txt": ((some_command, *[some_command_with_watched_files] * 5), range(3)),
}
#: Feature level -> its generators.
GENERATORS = {4: GENERATORS_OF_4, 5: GENERATORS_OF_5, 6: GENERATORS_OF_6, 7: GENERATORS_OF_7, 8: GENERATORS_OF_7}
#: The senders of these commands. A revision stores its author.
SENDERS = ("", "root", "token ops", "token deploy")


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


def commands_of_level(level: int, name: str, seed: int) -> Iterator[tuple[ClusterState, Command, Verdict]]:
    """Apply the random commands of a level's file. Yields each with its result, and with the state after it."""
    generators, dice, now_ms = GENERATORS[level][name][0], Random(seed), builders.NOW
    has_workers = some_command_with_workers in generators
    state = with_workers("p", "q", "r", runs_max=1) if has_workers else builders.cluster("a", "b")
    assert state.level == level
    for step in range(STEPS):
        now_ms += dice.choice((0, 0, 1, 400, 1_000, 5_000, dice.choice((1, 1, 1, 4_000_000))))
        if some_command_with_applications in generators and step % 100 == 80:
            now_ms += UNCLAIMED_JOB_KEPT_MS
        command = generators[step % len(generators)](dice, state)
        yield state, command, apply_for(state, dice.choice(SENDERS), command, partial(apply, state, command, now_ms))


def results_of_generators(level: int, name: str) -> Iterator[str]:
    for seed in GENERATORS[level][name][1]:
        results = Results()
        for applied in commands_of_level(level, name, seed):
            results.add(*applied)
        yield from [f"seed {seed}, command {line}" for line in results.lines]


def files_of_level(level: int) -> dict[str, Callable[[], Iterator[str]]]:
    """Return file -> the function that computes it. The names of those with low limits begin with "low_limits"."""
    return {
        **{name: partial(results_of_generators, level, name) for name in GENERATORS[level]},
        **{name: partial(results_of_cluster, scene, turns=300) for name, scene in CLUSTERS.items()},
        LIMITS: partial(results_of_cluster, BusyCluster, turns=BUSY_TURNS),
        "low_limits_of_revisions.txt": partial(results_of_generators, level, "revisions.txt"),
    }


FILES_OF_LEVELS = [(level, name) for level in GENERATORS for name in files_of_level(level)]


def results_of_level(level: int, name: str) -> list[str]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(builders, "LEVEL", level)
        if name.startswith("low_limits"):
            lower_limits(patch)
        return list(files_of_level(level)[name]())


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


@pytest.mark.parametrize(("level", "name"), FILES_OF_LEVELS)
def test_a_later_level_has_the_same_results_as_before(level: int, name: str) -> None:
    assert first_difference(iter(results_of_level(level, name)), golden(f"level_{level}/{name}")) == ""


@pytest.mark.parametrize("level", GENERATORS)
def test_each_command_that_came_with_a_level_succeeds_in_its_results(level, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(builders, "LEVEL", level)
    succeeded = {
        type(command)
        for name, (_, seeds) in GENERATORS[level].items()
        for seed in seeds
        for _, command, verdict in commands_of_level(level, name, seed)
        if isinstance(verdict, Done)
    }
    assert [kind.__name__ for kind in DECLARED if SINCE.get(kind) == level and kind not in succeeded] == []
