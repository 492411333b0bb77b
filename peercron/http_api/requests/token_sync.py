"""Lets a node that has just started, or lags behind, learn the newest access tokens."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from peercron.errors import NoLeader, OutcomeUnknown
from peercron.node.port import NodePort

#: A node that has just started may not know yet that the cluster has tokens. So it catches up with the cluster before
#: it accepts its first write request. It tries at most CATCH_UP_TRIES times, and each try takes at most CATCH_UP_S.
CATCH_UP_S: Final = 0.4
CATCH_UP_TRIES: Final = 3
#: How long a request waits in a read barrier for the newest tokens. A token that is still unknown then is rejected.
TOKEN_LOOKUP_S: Final = 1.0


class TokenSync:
    """Waits until this node knows the newest tokens."""

    def __init__(self) -> None:
        #: True: this node has caught up since it started. Before that, it may not know the tokens.
        self.caught_up = False
        #: The task that is looking up the newest tokens now. None or a finished task: no look-up is running.
        self._current: asyncio.Task[None] | None = None
        #: The task for the next look-up of tokens. It waits until `_current` has ended.
        self._next: asyncio.Task[None] | None = None

    async def look_up(self, node: NodePort) -> None:
        """Wait until this node knows every token that was created before this call.

        If no leader answers, this gives up without raising an error.

        Only one look-up runs at a time, and all requests that arrive meanwhile share the next one. So even a flood of
        requests with invalid tokens causes little work.
        """
        if self._next is None:
            self._next = asyncio.get_running_loop().create_task(self._look_up(node, self._current))
        await asyncio.shield(self._next)

    async def _look_up(self, node: NodePort, before: asyncio.Task[None] | None) -> None:
        if before is not None:
            await asyncio.wait([before])
        self._current, self._next = self._next, None
        with suppress(NoLeader, OutcomeUnknown):
            await node.read_barrier(TOKEN_LOOKUP_S)

    async def catch_up(self, node: NodePort) -> None:
        """Wait until this node has applied what the cluster has committed. Raises NoLeader.

        Several short tries find a new leader sooner than one long try, which may wait for a leader that was just lost.
        """
        for tries_left in reversed(range(CATCH_UP_TRIES)):
            try:
                await node.read_barrier(CATCH_UP_S)
                break
            except (NoLeader, OutcomeUnknown):
                if not tries_left:
                    raise
        self.caught_up = True
