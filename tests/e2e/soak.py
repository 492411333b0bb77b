"""Kills random nodes of a cluster that runs jobs, then checks the ledgers.

    python -m tests.e2e.soak --jobs 20 --minutes 3 --kill-every 10

Every job fires once a second. One third of the jobs may overlap and catch up on every missed slot; one third forbid
overlap; one third forbid overlap and run longer than their interval. The exit status is 0 if every slot is in the
ledger exactly once, attempts of one run never overlapped, and fencing tokens grew.
"""

from __future__ import annotations

import argparse
import random
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from tests.e2e.ledger_checker import CheckResult, ExpectedJob, check_ledgers, read_recorder_log
from tests.e2e.processes import Cluster, cluster_in, wait_for

RECORDER = Path(__file__).with_name("attempt_recorder.py")
EVERY_MS = 1_000
#: Longest time until a killed node is restarted.
DOWNTIME_MAX_S = 3.0
CATCH_UP = {"policy": "all", "window": "1h", "max": 100}


def recorder_command(folder: Path, seconds: float, *options: str) -> list[str]:
    """Return the command of a job whose attempts are recorded in `folder`/attempts.log."""
    return [sys.executable, "-I", "-S", str(RECORDER), str(folder), str(seconds), *options]


@dataclass(frozen=True, slots=True)
class JobKind:
    """A job definition with the run time of its command and the outcomes that its slots may have."""

    seconds: float
    definition: dict[str, Any]
    outcomes: frozenset[str]
    serial: bool


KINDS = (
    JobKind(0.1, {"overlap": "allow", "misfire": CATCH_UP}, frozenset({"succeeded"}), serial=False),
    JobKind(0.3, {"overlap": "forbid"}, frozenset({"succeeded", "skipped", "missed"}), serial=True),
    JobKind(1.4, {"overlap": "forbid"}, frozenset({"succeeded", "skipped", "missed"}), serial=True),
)
#: A run of this job takes longer than a lease. If its node is killed, the guardian process must end the run before the
#: lease ends.
LONG = JobKind(5.0, {"overlap": "forbid"}, frozenset({"succeeded", "skipped", "missed"}), serial=True)


def now_ms() -> int:
    return time.time_ns() // 1_000_000


@dataclass(slots=True)
class Soak:
    """One run of the program; `jobs` says what the ledgers must contain."""

    cluster: Cluster
    folder: Path
    random: random.Random
    jobs: list[ExpectedJob] = field(default_factory=list)
    kills: int = 0

    def add_jobs(self, count: int, kinds: Sequence[JobKind] = KINDS) -> None:
        for i in range(count):
            kind = kinds[i % len(kinds)]
            name = f"job-{i + 1}"
            trigger = {"schedule": "* * * * * *"} if i % 2 else {"every": "1s"}
            created_ms = now_ms()
            command = recorder_command(self.folder, kind.seconds, *(["--exclusive"] if kind.serial else []))
            self.cluster.add_job({"name": name, **trigger, "command": command, **kind.definition})
            far_ms = sys.maxsize
            self.jobs.append(
                ExpectedJob(name, EVERY_MS, created_ms, now_ms() + 1, far_ms, far_ms, kind.outcomes, serial=kind.serial)
            )

    def kill_and_restart(self, seconds: float, every: float) -> None:
        """Kill a random node every `every` seconds and restart it."""
        end = time.monotonic() + seconds
        while time.monotonic() + every <= end:
            pause_until = time.monotonic() + every
            node = self.random.choice(self.cluster.nodes)
            node.kill()
            self.kills += 1
            time.sleep(self.random.uniform(0, min(DOWNTIME_MAX_S, every / 2)))
            node.spawn()
            node.wait_ready()
            time.sleep(max(0.0, pause_until - time.monotonic()))

    def pause(self) -> None:
        for i, job in enumerate(self.jobs):
            to_ms = now_ms() - 1
            self.cluster.request("POST", f"/v1/jobs/{job.name}:pause")
            self.jobs[i] = replace(job, to_ms=to_ms, paused_ms=now_ms() + 1)

    def check(self) -> CheckResult:
        """Wait until no job runs, and check the ledgers and the state digests."""
        for job in self.jobs:
            wait_idle(self.cluster, job.name)
        ledgers = {job.name: self.cluster.ledger(job.name) for job in self.jobs}
        result = check_ledgers(self.jobs, ledgers, read_recorder_log(self.folder / "attempts.log"))
        digests = set(self.cluster.digests().values())
        if len(digests) != 1:
            result.violations.append(f"the nodes have different states: {digests}")
        return result


def wait_idle(cluster: Cluster, job: str) -> None:
    """Wait until the job has no queued or running run."""

    def idle() -> bool:
        return not [run for run in cluster.runs(job) if run["state"] in ("queued", "running")]

    wait_for(idle, f"the runs of {job} to end", timeout=60)


def soak(
    folder: Path, *, jobs: int, seconds: float, kill_every: float, seed: int, nodes: int = 3
) -> tuple[CheckResult, int]:
    """Kill nodes of a new cluster while it runs jobs, then check it. Returns the result and the number of kills."""
    with cluster_in(folder, size=nodes) as cluster:
        work = Soak(cluster, folder, random.Random(seed))
        work.add_jobs(jobs)
        work.kill_and_restart(seconds, kill_every)
        work.pause()
        return work.check(), work.kills


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=20)
    parser.add_argument("--minutes", type=float, default=3)
    parser.add_argument("--kill-every", type=float, default=10, metavar="SECONDS")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    options = parser.parse_args(arguments)
    folder = Path(tempfile.mkdtemp(prefix="peercron-soak-"))
    print(f"seed {options.seed}, data and logs are in {folder}", flush=True)
    result, kills = soak(
        folder, jobs=options.jobs, seconds=options.minutes * 60, kill_every=options.kill_every, seed=options.seed,
        nodes=options.nodes,
    )  # fmt: skip
    print(f"{kills} kills, {result}")
    return 1 if result.violations else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
