"""Checks that the modes "contend" and "parallel" keep their promised times when a node is killed.

    python -m tests.e2e.mode_timing --contend 20 --together 20

*contend*, three nodes: the node that runs the job is killed. The next contender must start within the lease plus one
second, with a larger fencing token. When it starts, the job's processes on the killed node must have ended.
*parallel* with `sync`, five nodes: all shards of a run must start within 50 ms. In further runs, a node is killed
before the barrier, at the barrier or after it. Each of these runs must end as its quorum requires.
The exit status is 0 if all of this is true.
"""

from __future__ import annotations

import argparse
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from peercron.system.config.timeouts import PROFILES
from tests.e2e.ledger_checker import read_recorder_log
from tests.e2e.modes_record import Attempt, attempts_from
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for
from tests.e2e.soak import recorder_command

#: The lease of a node's session in the default timeout profile.
LEASE_S = PROFILES["lan"].lease_ms / 1_000
#: After a node was killed, the next contender must start within this time.
TAKEOVER_S = LEASE_S + 1.0
#: Shards of a job with `sync` must start at most this far apart.
TOGETHER_MS = 50.0
#: A looser limit for trials that kill a node, and for all trials in pytest, where other tests slow the machine down.
TOGETHER_LOADED_MS = 400.0
#: Run times of commands: the first is longer than any trial, for commands that must be killed. The second is short, for
#: commands that must finish.
LONG_S, SHORT_S = 60.0, 1.0
WHEN = ("before", "in", "after")
QUORUMS = ("all", "majority")


@dataclass(frozen=True, slots=True)
class Trial:
    """The result of one trial. `wrong` has the broken promises, or is empty."""

    what: str
    #: `start_together`: milliseconds from the start of the first shard to the start of the last one.
    #: `kill_holder`: seconds from the kill until the next contender started.
    #: `kill_at_barrier`: seconds from the kill until the run had ended.
    measured: float
    wrong: str = ""

    def __str__(self) -> str:
        return f"{self.what}: {self.wrong or 'ok'}"


def run_now(cluster: Cluster, job: str) -> str:
    return str(cluster.request("POST", f"/v1/jobs/{job}:run", {})["id"])


def get_run(cluster: Cluster, run_id: str) -> dict[str, Any]:
    found = cluster.request("GET", f"/v1/runs/{escaped(run_id)}")
    assert isinstance(found, dict)
    return found


def escaped(run_id: str) -> str:
    return run_id.replace("/", "%2F").replace("#", "%23")


def wait_until_ended(cluster: Cluster, run_id: str, timeout: float = 30.0) -> dict[str, Any]:
    """Wait until the run has ended, and return it."""
    wait_for(lambda: get_run(cluster, run_id)["state"] not in ("queued", "running"), f"{run_id} to end", timeout)
    return get_run(cluster, run_id)


def attempts_of(cluster: Cluster, run_id: str) -> list[Attempt]:
    """Return the run's attempts in the order of their starts. Times are milliseconds of CLOCK_MONOTONIC."""
    found = attempts_from(read_recorder_log(cluster.folder / "attempts.log"), 0)
    return sorted((attempt for attempt in found if attempt.run == run_id), key=lambda attempt: attempt.start_ms)


def shard_states(cluster: Cluster, run_id: str) -> dict[str, str]:
    """Return node -> state of its shard's attempt, or of the shard itself if it has no attempt."""
    rows = get_run(cluster, run_id).get("shards", [])
    return {row["node"]: row["attempt"]["state"] if row["attempt"] else row["state"] for row in rows}


def add_contend_job(cluster: Cluster) -> None:
    command = recorder_command(cluster.folder, LONG_S, "--heartbeat", "--exclusive")
    cluster.add_job({"name": "contended", "mode": "contend", "lost_after": "0s", "command": command})


def kill_holder(cluster: Cluster) -> Trial:
    """Kill the node that runs the job, and measure when the next contender starts."""
    run_id = run_now(cluster, "contended")
    wait_for(
        lambda: attempts_of(cluster, run_id) and len(shard_states(cluster, run_id)) == cluster.size,
        "all nodes to contend",
    )
    (first,) = attempts_of(cluster, run_id)
    holder = cluster[first.node]
    role = "leader" if holder is cluster.leader() else "follower"
    killed_s = time.monotonic()
    holder.kill()
    wait_for(lambda: len(attempts_of(cluster, run_id)) > 1, "the next contender to start", 2 * TAKEOVER_S + 5)
    first, second = attempts_of(cluster, run_id)
    took_s = second.start_ms / 1_000 - killed_s
    cluster.request("POST", f"/v1/runs/{escaped(run_id)}:cancel", {})
    holder.spawn()
    cluster.wait_ready()
    wait_until_ended(cluster, run_id)
    wrong = [
        f"it took {took_s:.2f} s, more than {TAKEOVER_S:g}" if took_s > TAKEOVER_S else "",
        f"{first.node} still ran {first.last_ms - second.start_ms:.0f} ms after {second.node} had started"
        if first.last_ms >= second.start_ms or second.overlapped
        else "",
        f"token {second.token} is not larger than {first.token}" if second.token <= first.token else "",
        f"{first.node} ran the job again" if second.node == first.node else "",
    ]
    what = f"contend: {first.node} ({role}) killed, {second.node} started after {took_s:.2f} s"
    return Trial(what, took_s, "; ".join(filter(None, wrong)))


def add_sync_job(cluster: Cluster, quorum: str = "majority", seconds: float = SHORT_S) -> None:
    command = recorder_command(cluster.folder, seconds, "--heartbeat")
    job = {"name": "together", "mode": "parallel", "sync": True, "quorum": quorum, "lost_after": "0s"}
    cluster.add_job(job | {"command": command})


def start_together(cluster: Cluster, limit_ms: float = TOGETHER_MS) -> Trial:
    """Run the sync job once, and measure how far apart its shards start."""
    run_id = run_now(cluster, "together")
    finished_run, attempts = wait_until_ended(cluster, run_id), attempts_of(cluster, run_id)
    spread_ms = attempts[-1].start_ms - attempts[0].start_ms
    wrong = [
        f"the run is {finished_run['state']}: {finished_run['reason']}" if finished_run["state"] != "succeeded" else "",
        f"{len(attempts)} of {cluster.size} started" if len(attempts) != cluster.size else "",
        f"more than {limit_ms:g} ms" if spread_ms > limit_ms else "",
    ]
    what = f"sync: {len(attempts)} started within {spread_ms:.1f} ms"
    return Trial(what, spread_ms, "; ".join(filter(None, wrong)))


def kill_at_barrier(cluster: Cluster, when: str, quorum: str) -> Trial:
    """Kill a node before the barrier, at it, or after it, and check that the run ends as its quorum requires."""
    add_sync_job(cluster, quorum, 2 * SHORT_S)
    leader = cluster.leader()
    victim, late, *_ = cluster.others(leader)
    if when == "before":
        victim.signal(signal.SIGSTOP)  # so that the victim does not learn of the run
    elif when == "in":
        late.signal(signal.SIGSTOP)  # so that the others wait for it at the barrier
    run_id = run_now_at(leader, "together")
    at_barrier = {node.name for node in cluster.nodes} - {{"before": victim, "in": late}.get(when, leader).name}
    if when == "after":
        wait_for(lambda: len(attempts_of(cluster, run_id)) == cluster.size, "all shards to start")
    else:
        wait_for(lambda: nodes_at_barrier(leader, run_id) >= at_barrier, "the other nodes to be at the barrier", 1.0)
    killed_ms = time.monotonic() * 1_000
    victim.kill()
    late.signal(signal.SIGCONT)
    finished_run = wait_until_ended(cluster, run_id, 40.0)
    attempts = attempts_of(cluster, run_id)
    trial = Trial(
        f"sync: a node dies {when} the barrier, quorum {quorum}: {finished_run['state']}, {len(attempts)} started",
        time.monotonic() - killed_ms / 1_000,
        "; ".join(quorum_violations(cluster, when, quorum, finished_run, attempts)),
    )
    victim.spawn()
    cluster.wait_ready()
    return trial


def quorum_violations(
    cluster: Cluster, when: str, quorum: str, finished_run: dict[str, Any], attempts: list[Attempt]
) -> Iterator[str]:
    """Yield a sentence for each way in which the run differs from what this quorum requires."""
    others = cluster.size - 1
    if (finished_run["state"] == "succeeded") != (quorum == "majority"):
        wanted = "succeed" if quorum == "majority" else "not succeed"
        yield f"the run is {finished_run['state']}, but must {wanted}: {finished_run['reason']}"
    started = {cluster.size} if when == "after" else {others} if quorum == "majority" else {0}
    if when == "in":
        started |= {others}  # the victim was ready, so the barrier may open before its death is known
    if len(attempts) not in started:
        yield f"{len(attempts)} started, not {' or '.join(map(str, sorted(started)))}"
    done = sum(attempt.ended for attempt in attempts)
    if done != min(len(attempts), others):
        yield f"{done} finished, not {min(len(attempts), others)}"
    starts = [attempt.start_ms for attempt in attempts]
    if starts and starts[-1] - starts[0] > TOGETHER_LOADED_MS:
        yield f"its shards started {starts[-1] - starts[0]:.1f} ms apart, more than {TOGETHER_LOADED_MS:g}"


def run_now_at(node: Node, job: str) -> str:
    """Start the job through this node. Another node may be stopped and would respond late."""
    status, body = node.request("POST", f"/v1/jobs/{job}:run", {})
    assert status == 202, body
    return str(body["id"])


def nodes_at_barrier(node: Node, run_id: str) -> set[str]:
    """Return the nodes whose process waits at the barrier."""
    body = node.get(f"/v1/runs/{escaped(run_id)}?consistency=stale")
    return {row["node"] for row in body.get("shards", []) if row["attempt"] and row["attempt"]["state"] == "ready"}


def trials(folder: Path, contend: int, together: int) -> Iterator[Trial]:
    """Yield `contend` trials of mode contend and `together` trials of mode parallel.

    If `together` is not 0, further trials kill a node before, at or after the barrier.
    """
    if contend:
        with cluster_in(folder / "contend") as three:
            add_contend_job(three)
            for _ in range(contend):
                yield kill_holder(three)
    if together:
        with cluster_in(folder / "together", size=5) as five:
            add_sync_job(five)
            for _ in range(together):
                yield start_together(five)
            for when in WHEN:
                for quorum in QUORUMS:
                    yield kill_at_barrier(five, when, quorum)


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--contend", type=int, default=20, metavar="TRIALS")
    parser.add_argument("--together", type=int, default=20, metavar="TRIALS")
    options = parser.parse_args(arguments)
    folder = Path(tempfile.mkdtemp(prefix="peercron-trials-"))
    for name in ("contend", "together"):
        (folder / name).mkdir()
    failed = 0
    for trial in trials(folder, options.contend, options.together):
        print(trial, flush=True)
        failed += bool(trial.wrong)
    print(f"{failed} trials failed" if failed else "all trials passed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
