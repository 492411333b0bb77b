"""Measures the lists of one team among 100, beside the same team alone in its cluster.

    python -m benchmarks.scale.team_lists                       # about three minutes
    python -m benchmarks.scale.team_lists --teams 10 --rounds 5

Each team has 1,000 jobs, each with three runs in the ledger and in the history. Two nodes run, each in a cluster of its
own. Each round asks both with a token that reads one namespace, so that a busy machine affects both.

A node reuses a slow answer for some seconds, so compare the medians. Among many teams, the history is searched job by
job. That costs more, but does not grow with the runs of the others.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import time
from pathlib import Path
from statistics import median
from typing import Any

import aiohttp

from benchmarks.scale.prepared_data_dirs import large_state, write_data_dirs
from benchmarks.scale.stalls_at_scale import address_of
from benchmarks.support.cluster import Node, Peercron, stop_nodes, temporary_folder, wait_until, wait_until_ready
from peercron.core.row_copies import replace
from peercron.formats.api.credentials import digest_of, fresh_token

JOBS_PER_TEAM = 1_000
RUNS_PER_JOB = 3
START_S = 300.0
PATHS = (
    *("status", "jobs?limit=1000", "runs", "history", "problems", "report"),
    *("overview", "overview/jobs", "overview/navigation", "overview/activity"),
)


def prepare(folder: Path, teams: int) -> Peercron:
    """Return a cluster of one node, whose jobs belong to the teams by turns."""
    folder.mkdir()
    cluster, jobs = Peercron(folder, 1), teams * JOBS_PER_TEAM
    state = large_state(jobs, RUNS_PER_JOB * jobs, int(time.time() * 1_000), [address_of(cluster.nodes[0])])
    state.job_uids.clear()
    for n, job in enumerate(list(state.jobs.values())):
        moved = state.jobs[job.uid] = replace(job, definition=replace(job.definition, namespace=f"team-{n % teams}"))
        state.job_uids[moved.key] = job.uid
    write_data_dirs([folder / "n1"], state)
    return cluster


class Reader:
    """Asks one node with the token of the first team."""

    def __init__(self, session: aiohttp.ClientSession, node: Node) -> None:
        self._session, self._url = session, "http://{}:{}/v1/".format(*node.http)
        self._headers: dict[str, str] = {}

    async def sign_in(self) -> None:
        await wait_until(self._has_history, START_S, "the node to write its history", every=2.0)
        await self._ask("PUT", "namespaces/team-0", {})
        first = fresh_token()
        self._headers = {"Authorization": f"Bearer {first}"}
        await self._ask("POST", "tokens", {"name": "admin", "scopes": ["admin"], "digest": digest_of(first).hex()})
        created = await self._ask("POST", "tokens", {"name": "team", "scopes": ["read@team-0"]})
        self._headers = {"Authorization": f"Bearer {created['token']}"}
        report = await self._ask("GET", "report")
        assert report["jobs"] == JOBS_PER_TEAM, report

    async def took_ms(self, path: str) -> float:
        began = time.perf_counter()
        async with self._session.get(self._url + path, headers=self._headers) as response:
            await response.read()
        return (time.perf_counter() - began) * 1_000

    async def _has_history(self) -> bool:
        return "still adding" not in str((await self._ask("GET", "history?limit=1"))["missing"])

    async def _ask(self, method: str, path: str, body: object = None) -> Any:
        async with self._session.request(method, self._url + path, json=body, headers=self._headers) as response:
            return await response.json()


async def measure(folder: Path, teams: int, rounds: int) -> None:
    clusters = [prepare(folder / "alone", 1), prepare(folder / "shared", teams)]
    try:
        for cluster in clusters:
            cluster.nodes[0].spawn()
        async with aiohttp.ClientSession(raise_for_status=True) as session:
            readers = [Reader(session, await wait_until_ready(cluster, START_S)) for cluster in clusters]
            for reader in readers:
                await reader.sign_in()
            taken = {(path, reader): list[float]() for path in PATHS for reader in readers}
            for _ in range(rounds):
                for (path, reader), series in taken.items():
                    series.append(await reader.took_ms(path))
        print(f"| fastest / median, ms | alone | among {teams} teams |\n|---|--:|--:|")
        for path in PATHS:
            cells = (f"{min(taken[path, each]):.0f} / {median(taken[path, each]):.0f}" for each in readers)
            print(f"| `/v1/{path}` | {' | '.join(cells)} |")
    finally:
        for cluster in clusters:
            await stop_nodes(cluster)


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--teams", type=int, default=100)
    parser.add_argument("--rounds", type=int, default=20)
    options = parser.parse_args(arguments)
    with temporary_folder() as folder:
        asyncio.run(measure(folder, options.teams, options.rounds))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
