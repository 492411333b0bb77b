"""Measures what one comparison of states costs a member: processor time, and the longest turn of its event loop.

    python -m benchmarks.scale.state_comparison                  # a few minutes
    python -m benchmarks.scale.state_comparison --ledger 0

The member's own code freezes and hashes the state in an event loop, with its rests. Nothing else runs in the process.

It sends no message. The turn is in processor time too. The share of a core is for one comparison in 15 minutes.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import io
import json
import sys
import time

from benchmarks.scale.prepared_data_dirs import large_state
from benchmarks.support.node_with_turn_timing import LONG_MS, watch_turns
from peercron.clock import SystemClock
from peercron.core.cluster_state import ClusterState
from peercron.formats.wire.snapshot import freeze
from peercron.node.replication.state_comparison import COMPARE_EVERY_S, digests_of


async def measure(state: ClusterState, rounds: int) -> None:
    turns = io.StringIO()
    watch_turns(turns)
    for _ in range(rounds):
        await asyncio.sleep(0)
        start, began_s, began_cpu_s = turns.tell(), time.monotonic(), time.process_time()
        await digests_of(freeze(state), SystemClock())
        await asyncio.sleep(0)
        cpu_s, took_s = time.process_time() - began_cpu_s, time.monotonic() - began_s
        lines = turns.getvalue()[start:].splitlines()
        longest_ms = max((json.loads(line)["cpu_ms"] for line in lines), default=LONG_MS)
        print(
            f"{cpu_s:.2f} s of processor time = {cpu_s / COMPARE_EVERY_S:.2%} of a core;"
            f" longest turn {longest_ms:.1f} ms; done after {took_s:.1f} s"
        )


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=100_000)
    parser.add_argument("--ledger", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args(arguments)
    gc.disable()
    state = large_state(options.jobs, options.ledger, SystemClock().wall_ms(), ["a:7400", "b:7400", "c:7400"])
    gc.freeze()  # as a node does with the state that it has loaded
    gc.enable()
    asyncio.run(measure(state, options.rounds))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
