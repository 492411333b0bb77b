"""Runs the voters of this host whose addresses no process has claimed.

The cluster needs a majority of its voters. So if there is only one process, it runs all voters of this host. When a
process ends, its node is run by another process, until a new process claims the address.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Final, NoReturn

from peercron.embedded.address_claims import FileLock, Places

#: Pause between two checks of the addresses.
CHECK_S: Final = 0.5
#: How many consecutive checks must find an address unclaimed before this process starts a node there.
#: While a majority of the voters runs, CHECKS gives the next process of a rolling restart time to claim the address.
#: Without a majority, the wait is just long enough for processes that start together to claim their addresses.
CHECKS_WITHOUT_MAJORITY, CHECKS = 2, 8

#: Runs the node of an address until it is cancelled.
Run = Callable[[str], Coroutine[Any, Any, NoReturn]]


class StandIns:
    """Runs the voters whose addresses are unclaimed, because their own processes have ended or never started.

    Args:
        places: the node addresses of this host.
        run: runs the node at an address.
    """

    def __init__(self, places: Places, run: Run) -> None:
        self.places, self._run = places, run
        #: Address -> the lock for running its node, and the task that runs the node.
        self.running: dict[str, tuple[FileLock, asyncio.Task[NoReturn]]] = {}
        #: True: this process is ending, so it starts no further nodes.
        self.is_ending = False
        #: Unclaimed address -> how many checks in a row have found it unclaimed.
        self._untaken: dict[str, int] = {}

    @property
    def addresses(self) -> list[str]:
        return list(self.running)

    async def watch(self) -> NoReturn:
        """Call `check` every CHECK_S seconds. When cancelled, stop all nodes that this process runs."""
        try:
            while True:
                with suppress(OSError):  # for example, too many files are open; the next check may succeed
                    await self.check()
                await asyncio.sleep(CHECK_S)
        finally:
            await asyncio.gather(*map(self._stop, self.addresses))

    async def check(self) -> None:
        """Stop the nodes whose addresses were claimed. Start nodes at addresses that nobody has claimed for a while."""
        untaken = await asyncio.to_thread(self.places.untaken)
        self._untaken = {address: self._untaken.get(address, 0) + 1 for address in untaken}
        for address in self.addresses:
            if address not in untaken:
                await self._stop(address)
        missing = [address for address in untaken if address not in self.running]
        if not missing or self.is_ending:
            return
        checks = CHECKS if await asyncio.to_thread(self.places.has_majority) else CHECKS_WITHOUT_MAJORITY
        for address in missing:
            # The more nodes a process already runs, the longer it waits before it starts another one. So the processes
            # share the nodes, and the end of one process stops as few nodes as possible.
            is_due = self._untaken[address] >= checks + len(self.running)
            lock = self.places.lock_node(address) if is_due else None
            if lock is not None:
                self.running[address] = lock, asyncio.create_task(self._run(address))

    async def _stop(self, address: str) -> None:
        """Stop a node, and return when it has ended.

        If this call is cancelled, the address stays locked. A later call waits for the node and releases the lock.
        """
        lock, task = self.running[address]
        if not task.cancelling():
            task.cancel()
        await asyncio.wait([task])
        lock.release()
        del self.running[address]
