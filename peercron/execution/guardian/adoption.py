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
from peercron.execution.guardian.folders import LOCK_NAME, SOCKET_NAME, is_own_user, socket_address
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
        """Keep a result. A mere loss is not kept: the log assumes it for an attempt that no guardian holds."""
        is_news = result["outcome"] != LOST or result.get("has_filled_disk")
        if attempt.lost_after_s and is_news and (holds := attempt.describe()):
            self.add(holds, result)

    def add(self, holds: Holds, result: Ended) -> None:
        self._results[holds["key"]] = holds, result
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

    If `folder` takes no file, the socket has the address `abstract`; see `abstract_address`. Raises OSError if that
    fails too.
    """

    def __init__(
        self,
        folder: str,
        selector: selectors.BaseSelector,
        on_node: Callable[[socket.socket], None],
        abstract: bytes = b"",
    ) -> None:
        self._folder, self._selector, self._on_node = folder, selector, on_node
        self._path, self._has_file = f"{folder}/{SOCKET_NAME}", True
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        try:
            self._bind(abstract)
            self._listener.listen(1)
        except OSError:
            self._listener.close()
            raise
        selector.register(self._listener, selectors.EVENT_READ, lambda _: self._accept())

    def _bind(self, abstract: bytes) -> None:
        self._remove_file()
        os.fchmod(self._listener.fileno(), 0o600)  # `bind` gives the file this mode
        try:
            with socket_address(self._folder) as address:
                self._listener.bind(address)
        except OSError:
            if not abstract:
                raise
            self._listener.bind(abstract)
            self._has_file = False

    def is_removed(self) -> bool:
        """Return whether the socket's file is gone, for example with its data directory. Then no node can come."""
        try:
            os.stat(self._path if self._has_file else f"{self._folder}/{LOCK_NAME}")
        except OSError as error:  # a disk that fails may recover
            return isinstance(error, FileNotFoundError | NotADirectoryError)
        return False

    def close(self) -> None:
        if self._listener.fileno() >= 0:
            self._selector.unregister(self._listener)
            self._listener.close()
            self._remove_file()

    def _accept(self) -> None:
        try:
            node, _ = self._listener.accept()
            if not self._has_file and not is_own_user(node):
                node.close()
                return
        except OSError:
            return
        self.close()
        self._on_node(node)

    def _remove_file(self) -> None:
        with contextlib.suppress(OSError):
            os.unlink(self._path)
