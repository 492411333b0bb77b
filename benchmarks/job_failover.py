"""Kills the node of a running job again and again. Measures when and from which step another node continues the job.

    python benchmarks/job_failover.py --trials 20

Twenty times a second, the job writes its step and the time to a file and then saves a checkpoint. The benchmark reports
the time from kill -9 to the first line that the next attempt writes. That attempt must start from the last acknowledged
checkpoint or from a later one. The job has `lost_after = "0s"`, so it moves as soon as the lease has ended.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import random
import signal
import sys
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

if __package__ in (None, ""):  # started by its file name, so Python does not find `benchmarks`
    sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from benchmarks.faults.checkpointing_job import STEP_S
from benchmarks.support.cluster import (
    Node,
    Peercron,
    start_nodes,
    stop_nodes,
    temporary_folder,
    wait_until,
    wait_until_ready,
)
from benchmarks.support.http_client import call_api
from benchmarks.support.report import Series, machine_facts, table, write_json

ROOT = Path(__file__).resolve().parents[1]
#: Minimum number of steps before the node is killed.
STEPS_BEFORE_KILL = 5
#: The signal is delayed by a random time up to this, so that it hits all phases of a step.
SIGNAL_DELAY_S_MAX = 0.15
TIMEOUT_S = 30.0


@dataclass(slots=True)
class Trial:
    """The result of killing one node."""

    node: str
    was_leader: bool
    #: Time from the signal to the first line of the next attempt.
    gap_ms: float
    #: Number of steps that the next attempt repeated, because they had no checkpoint.
    repeated: int
    #: Whether the next attempt started from a checkpoint older than the last acknowledged one.
    lost: bool


def lines_of(path: Path) -> list[dict[str, Any]]:
    if not path.exists():
        return []
    text = path.read_text(encoding="utf-8")
    return [json.loads(line) for line in text[: text.rfind("\n") + 1].splitlines()]


async def call(node: Node, method: str, path: str, body: Any = None) -> Any:
    status, response = await call_api(node.http, method, path, body, timeout=10.0)
    assert status < 300, f"{method} {path}: {status} {response}"
    return response


async def trial(cluster: Peercron, number: int) -> Trial:
    leader = await wait_until_ready(cluster)
    path = cluster.folder / f"steps-{number}"
    run = await call(leader, "POST", "/v1/jobs/steps:run", {"params": {"file": str(path)}})
    await wait_until(lambda: len(lines_of(path)) >= STEPS_BEFORE_KILL, TIMEOUT_S, "the job to write some steps")
    await asyncio.sleep(random.uniform(0, SIGNAL_DELAY_S_MAX))
    victim = next(node for node in cluster.nodes if node.name == lines_of(path)[-1]["node"])
    killed_ns = victim.signal(signal.SIGKILL)
    try:
        await wait_until(lambda: lines_of(path)[-1]["attempt"] > 1, TIMEOUT_S, "the next attempt", every=0.005)
        lines = lines_of(path)
        first = next(n for n, line in enumerate(lines) if line["attempt"] > 1)
        before, after = lines[first - 1], lines[first]
        survivor = next(node for node in cluster.nodes if node is not victim)
        await call(survivor, "POST", f"/v1/runs/{quote(run['id'], safe='')}:cancel")
    finally:
        await victim.wait_until_ended()
        victim.spawn()
    gap_ms = (after["ns"] - killed_ns) / 1e6
    checkpoint = after["last"] or 0
    # The job writes step n only after checkpoint n was acknowledged. The next attempt must not start from an older one.
    lost = checkpoint < before["step"]
    return Trial(victim.name, victim is leader, gap_ms, repeated=before["step"] + 1 - checkpoint, lost=lost)


async def measure(options: argparse.Namespace, folder: Path) -> list[Trial]:
    cluster = Peercron(folder, options.nodes, ["--import", "benchmarks.faults.checkpointing_job", *options.flag])
    try:
        leader = await start_nodes(cluster)

        async def job_exists() -> bool:
            return (await call_api(leader.http, "GET", "/v1/jobs/steps", timeout=5.0))[0] == 200

        await wait_until(job_exists, TIMEOUT_S, "the job to be registered")
        trials = []
        for number in range(options.trials):
            trials.append(await trial(cluster, number))
            print(f"{number + 1}/{options.trials}: {trials[-1].gap_ms:.0f} ms", file=sys.stderr)
        return trials
    finally:
        await stop_nodes(cluster)


def summary(trials: list[Trial]) -> str:
    leaders = [t.gap_ms for t in trials if t.was_leader]
    others = [t.gap_ms for t in trials if not t.was_leader]
    series = [
        Series("any node", [t.gap_ms for t in trials]),
        Series("the leader", leaders),
        Series("a follower", others),
    ]
    repeated, lost = sum(t.repeated for t in trials), sum(t.lost for t in trials)
    notes = (
        f"{len(trials)} trials: {repeated} steps of {STEP_S * 1e3:.0f} ms were repeated, {lost} checkpoints were lost"
    )
    return "\n\n".join([table("time from kill -9 to the first line of the next attempt, ms", series), notes])


def options_of(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trials", type=int, default=20)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--flag", action="append", default=[], metavar="--X=Y", help="extra option for every node")
    parser.add_argument("--out", type=Path, default=Path(__file__).parent / "results", help="folder for the JSON file")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    return parser.parse_args(arguments)


def main(arguments: list[str]) -> int:
    options, facts = options_of(arguments), machine_facts()
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH", "")]))
    with temporary_folder(options.keep) as folder:
        trials = asyncio.run(measure(options, folder))
    print(summary(trials))
    write_json(options.out / "resume.json", {"machine": facts, "trials": [asdict(t) for t in trials]})
    return 1 if any(t.lost for t in trials) else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
