"""Lets a guardian outlive its node: keeps its results, and listens on the socket on which the next node calls."""

from __future__ import annotations

import contextlib
import math
import os
import selectors
import socket
from collections.abc import Callable, Iterator

from peercron.execution.constants import RESULT_WAIT_S, RESULTS_KEPT_MAX
from peercron.execution.guardian.attempt import LOST, Attempt
from peercron.execution.guardian.folders import SOCKET_NAME, socket_address
from peercron.execution.guardian.protocol import Ended, Holds


class KeptResults:
    """Results of extended attempts that the log may not have yet. Instants are values of the clock `lease.now`."""

    def __init__(self) -> None:
        self._results: dict[str, tuple[Holds, Ended]] = {}
        #: When to drop all results, because no node has come for them. Infinite: a node is connected.
        self.drop_at = math.inf

    def __bool__(self) -> bool:
        return bool(self._results)

    def __iter__(self) -> Iterator[tuple[Holds, Ended]]:
        return iter(tuple(self._results.values()))

    def keep(self, attempt: Attempt, result: Ended) -> None:
        """Keep a result. The outcome "lost" is not kept: the log assumes it for an attempt that no guardian holds."""
        if attempt.lost_after_s and result["outcome"] != LOST and (holds := attempt.describe()):
            self._results[attempt.key] = holds, result
            if len(self._results) > RESULTS_KEPT_MAX:
                del self._results[next(iter(self._results))]

    def forget(self, key: str) -> None:
        self._results.pop(key, None)

    def clear(self) -> None:
        self._results.clear()
        self.drop_at = math.inf

    def wait_for_node(self, now: float, running: list[Attempt]) -> None:
        """Set `drop_at` to RESULT_WAIT_S after the longest `lost_after` of the results and the running attempts."""
        values = [holds["lost_after_s"] for holds, _ in self] + [attempt.lost_after_s for attempt in running]
        self.drop_at = now + max(values, default=0.0) + RESULT_WAIT_S


class AdoptionSocket:
    """Accepts one connection, and gives it to `on_node`. The socket's file exists only until then, or until `close`.

    Raises OSError if the socket cannot be created in `folder`.
    """

    def __init__(self, folder: str, selector: selectors.BaseSelector, on_node: Callable[[socket.socket], None]) -> None:
        self._path, self._selector, self._on_node = f"{folder}/{SOCKET_NAME}", selector, on_node
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        try:
            self._remove_file()
            os.fchmod(self._listener.fileno(), 0o600)  # `bind` gives the file this mode
            with socket_address(folder) as address:
                self._listener.bind(address)
            self._listener.listen(1)
        except OSError:
            self._listener.close()
            raise
        selector.register(self._listener, selectors.EVENT_READ, lambda _: self._accept())

    def is_removed(self) -> bool:
        """Return whether the socket's file is gone, for example with its data directory. Then no node can come."""
        return not os.path.exists(self._path)

    def close(self) -> None:
        if self._listener.fileno() >= 0:
            self._selector.unregister(self._listener)
            self._listener.close()
            self._remove_file()

    def _accept(self) -> None:
        try:
            node, _ = self._listener.accept()
        except OSError:
            return
        self.close()
        self._on_node(node)

    def _remove_file(self) -> None:
        with contextlib.suppress(OSError):
            os.unlink(self._path)
