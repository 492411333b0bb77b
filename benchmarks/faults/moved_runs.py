"""Kills a node whose runs have just begun, and measures when each of them starts on another node."""

from __future__ import annotations

import asyncio
import random
import secrets
import shlex
import signal
import time
from pathlib import Path
from typing import Any, Final

from benchmarks.job_failover import call
from benchmarks.support.cluster import BenchmarkFailed, Peercron, wait_until, wait_until_ready

TIMEOUT_S: Final = 90.0
#: Range of the runs' age at the kill. It covers all phases of the renewal of a lease.
AGE_S: Final = (0.5, 1.0)


async def _starts(files: list[Path], count: int) -> list[list[str]]:
    """Wait for that many starts in each file. Return the node and the time of the last of them."""
    await wait_until(lambda: all(f.read_text().count("\n") >= count for f in files), TIMEOUT_S, f"attempt {count}")
    return [file.read_text().splitlines()[count - 1].split() for file in files]


async def trial(cluster: Peercron, jobs: list[dict[str, Any]], *, kills_leader: bool) -> list[float]:
    """Return the milliseconds from the kill to the second attempt, for each set of keys in `jobs`."""
    leader = await wait_until_ready(cluster)
    victim = next(node for node in cluster.nodes if (node is leader) == kills_leader)
    others = [node for node in cluster.nodes if node is not victim]
    files = [cluster.folder / f"moved-{secrets.token_hex(4)}" for _ in jobs]
    for node in others:
        await call(leader, "POST", f"/v1/members/{node.name}:drain")
    for file, keys in zip(files, jobs, strict=True):
        file.touch()
        record = f"echo $PEERCRON_NODE $(date +%s.%N) >> {shlex.quote(str(file))}"
        job = {"shell": f"{record}; [ $PEERCRON_ATTEMPT != 1 ] || exec sleep {TIMEOUT_S}", **keys}
        await call(leader, "PUT", f"/v1/jobs/{file.name}", job | {"nodes": [n.name for n in (victim, *others)]})
        await call(leader, "POST", f"/v1/jobs/{file.name}:run", {})
    if {node for node, _ in await _starts(files, 1)} != {victim.name}:
        raise BenchmarkFailed(f"the runs have not all started on {victim.name}")
    for node in others:
        await call(leader, "POST", f"/v1/members/{node.name}:undrain")
    await asyncio.sleep(random.uniform(*AGE_S))
    killed_s = time.time()
    victim.signal(signal.SIGKILL)
    moved = await _starts(files, 2)
    await victim.wait_until_ended()
    victim.spawn()
    await wait_until_ready(cluster)
    return [(float(at_s) - killed_s) * 1000 for _, at_s in moved]
