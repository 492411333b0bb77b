"""Finds a voter that welcomes the worker, and decides when asking again is useless."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Sequence
from dataclasses import field
from typing import Final, NamedTuple

from peercron.clock import Clock
from peercron.core.limits import MEMBERS_MAX
from peercron.errors import Expelled, Refused
from peercron.first_use import dataclass
from peercron.formats.wire import worker_messages as wire
from peercron.system.config.worker_settings import is_on_loopback, url_problem
from peercron.system.service_steps import JOIN_ANEW, advised
from peercron.worker.connections import ConnectFailed, Connection, Connector
from peercron.worker.lease import FAILOVER_SHARE, RECONNECT_SHARE, STOP_SHARE

log = logging.getLogger(__name__)

#: Timeout for a connection, and then for the answer to `Hello`, as shares of the lease. After the first round they are
#: twice as long: if many workers wait for a busy voter, those that give up only waste its handshakes.
CONNECT_SHARE: Final = 5 / 15
WELCOME_SHARE: Final = 5 / 15
#: The longest pause between two addresses in the first round. Later rounds are slower, because the whole cluster has a
#: problem then, and each try costs a voter a TLS handshake.
PAUSE_SHARE: Final = 0.25 / 15
#: While attempts can still be saved, the next address is tried beside one that is silent for this long. With many
#: addresses the time is shorter, so that all have their turn within RECONNECT_SHARE.
TURN_SHARE: Final = 1 / 15
#: If another process renews this worker's last session for this many leases, the data directory is a copy.
COPY_AFTER_LEASES: Final = 2
#: The same problem with one address is logged once in this time.
LOG_EVERY_S: Final = 60.0


class Found(NamedTuple):
    """The result of a search. After `Expired` the connection is closed."""

    url: str
    connection: Connection
    answer: wire.Welcome | wire.Expired


@dataclass(slots=True)
class _Search:
    """The state of one call of `find`."""

    lease_s: float
    is_needless: Callable[[], bool]
    #: Until then addresses are tried side by side. Later that would only add to the load of a cluster in trouble.
    urgent_until_s: float
    #: The factor of the timeouts: 1 in the first round, and then 2.
    patience: int = 1
    #: URL -> the task that connects to it.
    connecting: dict[str, asyncio.Task[Connection]] = field(default_factory=dict)
    #: True: the last try has reached a voter, which did not welcome the worker.
    was_refused: bool = False
    #: A problem of this round that only an operator can mend.
    hopeless: str = ""


def _close_unused(task: asyncio.Task[Connection]) -> None:
    if not task.cancelled() and task.exception() is None:
        task.result().close()


class VoterSearch:
    """Tries the addresses of the cluster. `hello` returns the first message of a connection."""

    def __init__(
        self,
        connector: Connector,
        addresses: VoterAddresses,
        hello: Callable[[], wire.Hello],
        clock: Clock,
        rng: random.Random,
    ) -> None:
        self._connector, self._addresses, self._hello = connector, addresses, hello
        self._clock, self._rng = clock, rng
        self._was_welcomed = False
        #: The Raft term in which another process was seen to hold the last session, and when that was first seen.
        self._in_use: tuple[int, float] | None = None
        #: URL -> its last logged problem, and when it was logged.
        self._logged: dict[str, tuple[str, float]] = {}
        #: The newest reason why a voter does not serve this worker.
        self.problem = ""

    async def find(self, lease_s: float, failed: str, is_needless: Callable[[], bool]) -> Found | None:
        """Return the first answer about the session, or None once `is_needless`. `failed` is the URL that was in use.

        Raises:
            Refused: the cluster will not take this worker, or a new worker has a wrong token or certificate authority.
            Expelled: another process runs with a copy of the data directory.
        """
        search = _Search(lease_s, is_needless, self._clock.monotonic() + lease_s * STOP_SHARE)
        try:
            while (found := await self._round(search, self._addresses.to_try(failed))) is None and not is_needless():
                if search.hopeless and not self._hello().cluster:
                    raise Refused(
                        "cannot_join", advised(f"cannot join the cluster: {search.hopeless}", search.hopeless)
                    )
                search.patience, search.hopeless = 2, ""
            return found
        finally:
            for task in search.connecting.values():
                task.cancel()
                task.add_done_callback(_close_unused)

    def check(self, url: str, rejected: wire.Rejected, lease_s: float) -> None:
        """Raise an error if the worker must exit because of this message; see `find`."""
        # A worker that is at work does not give up because one address leads to a node with other settings.
        is_certain = not self._was_welcomed or rejected.code == wire.REMOVED
        if not rejected.retry and is_certain and rejected.code != wire.OTHER_CLUSTER:
            raise Refused(rejected.code, advised(f"{url} refuses this worker: {rejected.reason}", rejected.reason))
        if rejected.code != wire.SESSION_IN_USE:
            return
        now_s = self._clock.monotonic()
        if self._in_use is None or self._in_use[0] != rejected.term:
            self._in_use = rejected.term, now_s
        elif now_s - self._in_use[1] > COPY_AFTER_LEASES * lease_s:
            raise Expelled(
                advised(
                    "another worker runs with a copy of this data directory; stop one of them, "
                    "or give this one an empty --data-dir and another --name",
                    JOIN_ANEW,
                )
            )

    def note(self, url: str, reason: str) -> None:
        """Log why a voter does not serve this worker."""
        self.problem, now_s = f"{url}: {reason}", self._clock.monotonic()
        last = self._logged.get(url)
        if last is None or last[0] != reason or now_s - last[1] >= LOG_EVERY_S:
            self._logged[url] = reason, now_s
            log.warning("voter_unavailable", extra={"url": url, "reason": reason})

    async def _round(self, search: _Search, urls: list[str]) -> Found | None:
        """Try each address once, except those that an earlier round is still connecting to."""
        lease_s = search.lease_s
        turn_s = lease_s * min(TURN_SHARE, RECONNECT_SHARE / len(urls))
        for url in urls:
            if search.is_needless():
                return None
            if url in search.connecting:
                continue
            search.connecting[url] = asyncio.create_task(self._connect(url, lease_s * CONNECT_SHARE * search.patience))
            is_urgent, search.was_refused = self._clock.monotonic() < search.urgent_until_s, False
            if found := await self._ask_connected(search, turn_s if is_urgent else None):
                return found
            if url not in search.connecting:
                is_slow = search.patience > 1 and (search.was_refused or not is_urgent)
                await self._pause(lease_s * FAILOVER_SHARE if is_slow else min(turn_s, lease_s * PAUSE_SHARE))
        while search.connecting and (search.hopeless or self._clock.monotonic() >= search.urgent_until_s):
            if found := await self._ask_connected(search, None):
                return found
        if search.connecting:
            return await self._ask_connected(search, lease_s * TURN_SHARE)
        if search.patience > 1 and self._clock.monotonic() < search.urgent_until_s:
            await self._pause(lease_s * TURN_SHARE)
        return None

    async def _pause(self, longest_s: float) -> None:
        await asyncio.sleep(self._rng.uniform(longest_s / 3, longest_s))

    async def _connect(self, url: str, timeout_s: float) -> Connection:
        try:
            async with asyncio.timeout(timeout_s):
                return await self._connector.connect(url)
        except TimeoutError:
            raise ConnectFailed(f"no connection within {timeout_s:g} s") from None

    async def _ask_connected(self, search: _Search, wait_s: float | None) -> Found | None:
        """Wait for a connection, and ask its voter. Voters are asked one by one, because the newer `Hello` counts."""
        await asyncio.wait(search.connecting.values(), timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
        for url in [url for url, task in search.connecting.items() if task.done()]:
            try:
                connection = search.connecting.pop(url).result()
                search.was_refused = True
                return await self._ask(url, connection, search.lease_s, search.patience)
            except ConnectFailed as error:
                self.note(url, advised(str(error), error))
                search.hopeless = advised(self.problem, error) if error.needs_operator else search.hopeless
        return None

    async def _ask(self, url: str, connection: Connection, lease_s: float, patience: int) -> Found:
        answer = None
        try:
            answer = await self._greet(connection, lease_s * WELCOME_SHARE * patience)
        finally:
            if not isinstance(answer, wire.Welcome):
                connection.close()
        if isinstance(answer, wire.Rejected):
            self.check(url, answer, lease_s)
            raise ConnectFailed(answer.reason)
        if isinstance(answer, wire.Welcome):
            self._was_welcomed, self._in_use, self._logged, self.problem = True, None, {}, ""
        return Found(url, connection, answer)

    async def _greet(self, connection: Connection, timeout_s: float) -> wire.Welcome | wire.Expired | wire.Rejected:
        connection.send(wire.pack(self._hello()))
        try:
            async with asyncio.timeout(timeout_s):
                while (data := await connection.receive()) is not None:
                    answer = wire.unpack_from_voter(data)
                    if isinstance(answer, wire.Welcome | wire.Expired | wire.Rejected):
                        return answer
        except TimeoutError:
            raise ConnectFailed(f"no answer within {timeout_s:g} s") from None
        except wire.MalformedMessage as error:
            raise ConnectFailed(f"its answer is unreadable: {error}") from None
        raise ConnectFailed("it has closed the connection without an answer")


# Chooses the order in which a worker tries the addresses of its cluster.


class VoterAddresses:
    """The URLs of --addr, and those that the voters have named.

    The given ones come first, because they may be a proxy or a service behind which the voters are out of reach.
    """

    def __init__(self, given: Sequence[str], rng: random.Random, *, insecure: bool) -> None:
        self._given, self._rng, self._insecure = tuple(given), rng, insecure
        self._voters: tuple[str, ...] = ()

    def learn(self, voters: Sequence[str]) -> None:
        """Replace the voters' own URLs. Leaves out those that are less safe than the given ones."""
        is_local = any(map(is_on_loopback, self._given))
        needs_tls = all(url.startswith("https:") for url in self._given)
        self._voters = tuple(
            url
            for url in voters[:MEMBERS_MAX]
            if not url_problem(url, insecure=self._insecure)
            and (is_local or not is_on_loopback(url))  # the voter's loopback is not that of this host
            and (url.startswith("https:") or not needs_tls)
        )

    def to_try(self, failed: str = "") -> list[str]:
        """Return all URLs, shuffled so that workers spread over the voters. `failed` is the one that was in use."""
        learned = [url for url in self._voters if url not in self._given]
        given, learned = (self._rng.sample(urls, len(urls)) for urls in (self._given, learned))
        given.sort(key=lambda url: url == failed)
        # A URL that is no voter's own may lead to another voter next time. So it keeps its place before the learned.
        return sorted(given + learned, key=lambda url: url == failed and url in self._voters)

    def for_runs(self, current: str) -> list[str]:
        """Return all URLs, beginning with the one that works."""
        return list(dict.fromkeys((current, *self._given, *self._voters)))
