"""Bursts of jobs: hundreds are due at one instant, usually more than the nodes can run at the same time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger
from tests.sim.nodes.clients import write
from tests.sim.nodes.host import EPOCH_MS
from tests.sim.nodes.workload import NAMESPACE, Change, JobRecord, Work

if TYPE_CHECKING:
    from tests.sim.nodes.checker import HistoryEntry

#: Smallest and largest number of jobs in a burst.
JOBS = (150, 300)
PREFIX = "burst"
#: The jobs run every 11 days, so each of them is due only once in a simulation.
PERIOD_MS = 10**9
#: Duration of the runs: shorter than any lease, or about as long as one.
DURATIONS_S = ((0.01, 0.2), (0.5, 4.0))
#: Time from the request that creates the jobs until they are due. The checker requires only runs that are due more than
#: `checker.MARGIN_MS` after the creation.
LEAD_S = 7.0


@dataclass
class JobBurst:
    """The jobs of one burst."""

    due_s: float
    #: True: there is no other fault at the time of the burst, so no attempt may fail.
    alone: bool
    records: list[JobRecord] = field(default_factory=list)
    #: The latest term before the jobs were created, and the latest term after all of them had run.
    terms: tuple[int, int] = (0, 0)


class JobBursts:
    """Creates the bursts of a simulation."""

    def __init__(self, work: Work) -> None:
        self._work = work
        self.bursts: list[JobBurst] = []

    def begin(self, *, alone: bool = False) -> JobBurst | None:
        """Create jobs that are all due at the same instant, LEAD_S from now.

        `alone`: there is no other fault at the time of the burst. A simulation has at most two bursts, one with `alone`
        and one without, because every burst makes the state larger. Returns None if it already had this kind of burst.
        """
        work = self._work
        if any(burst.alone == alone for burst in self.bursts):
            return None
        burst = JobBurst(work.now_s + LEAD_S, alone)
        self.bursts.append(burst)
        work.cluster.note("burst of jobs", burst.due_s, alone)
        work.go(self._create(burst, f"{PREFIX}{len(self.bursts)}"))
        return burst

    async def _create(self, burst: JobBurst, name: str) -> None:
        work = self._work
        low_s, high_s = work.rng.choice(DURATIONS_S)
        trigger = EveryTrigger(PERIOD_MS, EPOCH_MS + round(burst.due_s * 1_000))
        task = CommandTask(("work", str(low_s), str(high_s), "0", "0.1"))
        definitions = [
            Definition(name=f"{name}-{number}", trigger=trigger, task=task) for number in range(work.rng.randint(*JOBS))
        ]
        call_s = work.now_s
        if await work.repeat(write(ApplyJobs(tuple(definitions)))) is None:
            return
        uids = await work.repeat(_uids)
        if uids is None:
            return
        for definition in definitions:
            key = f"{NAMESPACE}/{definition.name}"
            burst.records.append(JobRecord(uids[key], key, [Change(call_s, work.now_s, definition)]))
        work.records += burst.records
        work.tally["jobs in bursts"] += len(definitions)


async def _uids(node: object) -> dict[str, str]:
    await node.read_barrier(5.0)  # type: ignore[attr-defined]
    return dict(node.state.job_uids)  # type: ignore[attr-defined]


def check_bursts(
    bursts: Sequence[JobBurst], ledgers: Mapping[str, Sequence[HistoryEntry]], unstarted: Iterable[str]
) -> Iterator[tuple[str, str]]:
    """Check the bursts during which no other fault was simulated.

    Every run of such a burst must succeed at its first attempt, and the leader must not change.

    `unstarted` has the ids of runs whose node got an attempt and did not start it.
    """
    refused = Counter(run_id.partition("/")[0] for run_id in unstarted)
    for burst in bursts:
        if not burst.alone or not burst.records:
            continue
        before, after = burst.terms
        if before != after:
            yield "burst", f"the burst at {burst.due_s:.1f}s changed the leader: term {before} became {after}"
        for record in burst.records:
            if refused[record.uid]:
                yield "burst", f"{record.key}: a node got its run and did not start it"
            for line in ledgers.get(record.uid, ()):
                if (line.outcome, line.attempts) != ("succeeded", 1):
                    yield "burst", f"{line.run_id} of {record.key}: {line.outcome} after {line.attempts} attempts"
