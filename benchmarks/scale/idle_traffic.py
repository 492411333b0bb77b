"""Measures what three idle nodes send to each other in a day, with each profile.

    python -m benchmarks.scale.idle_traffic        # about a minute; needs the program `ss` of iproute2

The kernel counts the bytes and the packets of the nodes' TCP connections. Each packet adds the headers of IPv4 and TCP.
The nodes have no TLS and no secret, unless further arguments give them flags.
"""

from __future__ import annotations

import argparse
import asyncio
import re
import subprocess
from pathlib import Path
from typing import Final

from benchmarks.support.cluster import Peercron, start_nodes, stop_nodes, temporary_folder
from benchmarks.support.report import markdown_table

#: IPv4, and TCP with timestamps.
HEADER_BYTES: Final = 52
SETTLE_S: Final = 10.0
DAY_S: Final = 86_400


def sent(pids: list[int]) -> tuple[int, int]:
    """Return the bytes and the packets that these processes have sent on their open connections."""
    lines = subprocess.run(["ss", "-tinpHO"], capture_output=True, text=True, check=True).stdout.splitlines()
    own = " ".join(line for line in lines if any(f"pid={pid}," in line for pid in pids))
    payload, packets = (sum(map(int, re.findall(rf"\b{key}:(\d+)", own))) for key in ("bytes_sent", "segs_out"))
    return payload + HEADER_BYTES * packets, packets


async def measure(folder: Path, profile: str, seconds: float, flags: list[str]) -> list[str]:
    cluster = Peercron(folder, flags=["--profile", profile, *flags])
    try:
        await start_nodes(cluster)
        await asyncio.sleep(SETTLE_S)
        pids = [node.process.pid for node in cluster.nodes if node.process]
        before = sent(pids)
        await asyncio.sleep(seconds)
        size, packets = ((new - old) / seconds for new, old in zip(sent(pids), before, strict=True))
        return [profile, f"{size * DAY_S / 1e6:,.0f}", f"{packets:.0f}"]
    finally:
        await stop_nodes(cluster)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=20, help="how long each cluster is watched")
    options, flags = parser.parse_known_args()
    rows = []
    for profile in ("lan", "wan"):
        with temporary_folder() as folder:
            rows.append(asyncio.run(measure(folder, profile, options.seconds, flags)))
    print(markdown_table([["profile", "MB a day, of all three nodes", "packets a second"], *rows]))


if __name__ == "__main__":
    main()
