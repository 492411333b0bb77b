"""Lets the voters of a host end one after another, so that a rolling restart of the application keeps the majority.

Servers such as Gunicorn end an old worker as soon as the new one accepts requests, or end all old workers at once. The
nodes of the new workers are not ready by then. So an ending process keeps its voters until enough other voters run.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from peercron.client import Client
from peercron.embedded import gunicorn_processes
from peercron.embedded.address_claims import FileLock, Places
from peercron.errors import PeercronError

#: Maximum time that an exiting process waits until enough voters run in other processes. Servers such as Gunicorn kill
#: a process that exceeds their shutdown timeout, so this wait must be shorter than that timeout.
WAIT_S: Final = 20.0
POLL_S: Final = 0.2
#: States of members that take part in the consensus.
HEALTHY: Final = ("leader", "follower")


async def wait_for_others(client: Client, places: Places, own: Collection[str]) -> FileLock | None:
    """Wait until this process may stop the voters that it runs. Give up after WAIT_S.

    The processes of a host take turns, so this process first waits for the lock `Places.lock_exit`. Then it waits until
    the healthy voters in other processes are a majority. If the cluster has too few other voters for a majority, this
    process waits only for voters that are still joining.

    The wait ends at once if this process runs no voter. It also ends if no other process of this host has claimed an
    address, unless Gunicorn is starting new workers.

    Args:
        client: a client of the cluster.
        places: the node addresses of this host. This process has already released its own address.
        own: the addresses of the voters that this process runs.

    Returns:
        the lock of `Places.lock_exit`, or None if it was not acquired. Release it when the nodes have ended.
    """
    lock = None
    with suppress(TimeoutError):
        async with asyncio.timeout(WAIT_S):
            while own and (places.are_taken() or gunicorn_processes.has_successors()):
                lock = lock or places.lock_exit()
                if lock is not None and await _may_end(client, places, own):
                    break
                await asyncio.sleep(POLL_S)
    return lock


async def _may_end(client: Client, places: Places, own: Collection[str]) -> bool:
    try:
        status = await client.status()
    except PeercronError:
        return False
    if status["voters"] - len(own) < status["quorum"]:
        return not places.have_newcomer()
    healthy = [row for row in status["members"] if row["state"] in HEALTHY and row["address"] not in own]
    return len(healthy) >= status["quorum"]
