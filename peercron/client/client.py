"""Client: access to the jobs, locks, queues and shared state of a cluster, for asyncio programs."""

from __future__ import annotations

import os
from collections.abc import AsyncGenerator, Sequence
from functools import partial
from types import TracebackType

from peercron.client import application
from peercron.client.connection import AsyncConnection, Finder
from peercron.client.default_addresses import default_addresses
from peercron.client.endpoints import call
from peercron.client.events import stream_events
from peercron.client.jobs import Jobs
from peercron.client.json_types import EventView, Status
from peercron.client.leases import OnLost
from peercron.client.lock_holds import LockHold, UnfinishedRequests
from peercron.client.lock_options import LockOptions
from peercron.client.lock_owner_name import process_name, thread_name
from peercron.client.locks import Lock, LockSource, new_lock
from peercron.client.queues import Queue
from peercron.client.request_encoding import seconds
from peercron.client.session import SessionManager
from peercron.client.shared_state import State
from peercron.formats.api import cluster
from peercron.formats.api.endpoint import NoQuery
from peercron.units import Duration


class Client:
    """A client of one cluster. Use it as a context manager, in one event loop.

    >>> async with Client(["http://a:8400", "http://b:8400"]) as client:         # doctest: +SKIP
    ...     await client.state.put("stock", 7)
    ...     async with client.lock("reports/db", wait="10s") as lock:
    ...         await write_report(fencing_token=lock.token)

    A request goes to the node that answered last. If that node fails, the client asks the others until `timeout` is
    over. Writes carry an idempotency key, so a repeated write is carried out once.

    Locks and received queue items belong to the client's session, unless they were requested with `ttl` or
    `visibility`. If `attempt` is given, the locks belong to the attempt instead. The client opens the session when it
    is first needed, renews it in the background, and ends it in `close`. If the session is lost, all its locks and
    items are lost, too.

    Args:
        addresses: HTTP addresses of one or more nodes. By default the client looks in this order: PEERCRON_ADDR,
            PEERCRON_URL (set in every run), the cluster of this program's `peercron.Node`, that of the application
            in PEERCRON_DATA_DIR, or whose `peercron-data` is in the working directory or beside the program. Only a
            program that has imported no jobs then tries port 8400 of this machine.
        token: access token. Default: PEERCRON_TOKEN (set in every run), or else the content of PEERCRON_TOKEN_FILE.
            Without one, the user of an application is root in the application's cluster.
        label: name of this program in lists of locks, like host/process. A label without a slash is expanded to
            host/LABEL-pid. Default: host/pid.
        timeout: time limit for a request with all its attempts.
        ca_file: file with the certificate authority (PEM) for https addresses. Default: PEERCRON_CACERT, or the
            authority whose pin ends the token, or the certificate authorities of the system.
        attempt: run id and fencing token, if this program is an attempt of a run. Its locks end with the attempt.
        session_ttl: how long the cluster keeps the session when it gets no renewal from this program.
        on_lost: called with the reason when the session is lost. It runs in the event loop and must not block.
        waits_for_cluster: repeat a request beyond `timeout` while no node answers or there is no leader.
    """

    def __init__(
        self,
        addresses: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        label: str | None = None,
        timeout: Duration = "5s",
        ca_file: str | None = None,
        attempt: tuple[str, int] | None = None,
        session_ttl: Duration = "30s",
        on_lost: OnLost | None = None,
        waits_for_cluster: bool = False,
    ) -> None:
        self._attempt = attempt or ("", 0)
        chosen = addresses if addresses is not None else application.addresses_of_environment()
        locate = chosen.application.locate if isinstance(chosen, application.ApplicationUrls) else None
        if addresses is None and not chosen:
            chosen, locate = default_addresses(), application.locate
        self._connection = AsyncConnection(
            chosen.split(",") if isinstance(chosen, str) else chosen,
            token=token.strip() if token is not None else application.token_of_environment(),
            ca_file=ca_file if ca_file is not None else os.environ.get("PEERCRON_CACERT") or None,
            timeout_s=seconds(timeout),
            # A program that passes a token, even an empty one, must not get the rights of root instead.
            finder=Finder(locate, may_be_root=token is None) if locate is not None else None,
        )
        self._connection.waits_for_cluster = waits_for_cluster
        self.label: str = process_name(label)
        self._sessions = SessionManager(self._connection, self.label, seconds(session_ttl), on_lost)
        self._given_label, self._pid = label, os.getpid()
        self._background = UnfinishedRequests()
        new_hold = partial(LockHold, self._connection, self._sessions, self._background)
        self._locks = LockSource(
            new_hold,
            self._owner_name,
            self._connection.check_loop,
            own_namespace=lambda: self._connection.own_namespace,
        )
        self.state: State = State(self._connection)
        self.jobs: Jobs = Jobs(self._connection, is_of_attempt=attempt is not None)

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Release all locks and received items, end the session, and close the connections."""
        if self._connection.is_orphaned:  # no request can be sent, so the session expires by itself
            await self._connection.close()
            return
        self._connection.check_loop()
        self._connection.waits_for_cluster = False
        self._locks.turns.close()
        try:
            await self._background.close()
            await self._sessions.close()
        finally:
            await self._connection.close()

    async def status(self) -> Status:
        """Return the leader, the quorum and the members of the cluster. Works without a leader."""
        return await call(self._connection, cluster.STATUS, NoQuery())

    def events(
        self, *, after: str | None = None, kinds: Sequence[str] = (), name: str = ""
    ) -> AsyncGenerator[EventView, None]:
        """Yield the cluster's events in order, each once, indefinitely. If a node fails, resume at another node.

        >>> async for event in client.events(kinds=["run"], name="nightly"):             # doctest: +SKIP
        ...     print(event["at"], event["what"], event.get("node"))

        Args:
            after: id of the last event that was seen. None: start now.
            kinds: only events of these kinds: "job", "run", "member", … Empty: all.
            name: only events whose subject, such as a job or a node, has this name. Empty: all.

        Raises:
            Compacted: some events after `after` are no longer kept. To continue, pass `str(error.index)` as `after`.
        """
        return stream_events(self._connection, after, kinds, name)

    def lock(
        self,
        name: str,
        *,
        ttl: Duration | None = None,
        wait: Duration | None = None,
        kind: str | None = None,
        permits: int = 1,
        shared: bool = False,
        owner: str | None = None,
        on_lost: OnLost | None = None,
    ) -> Lock:
        """Return a lock, to be held in an `async with` block. It can be shared and used again. See `Lock`.

        Args:
            name: the lock's name, as namespace/name. The caller's own namespace can be left out.
            ttl: the lock expires if the client cannot renew it for this long. With None, the lock lasts as long as
                the client's `attempt` if it has one, and otherwise as long as the client's session.
            wait: how long to wait in the queue of the lock. None: without limit.
            kind: "mutex", "semaphore" or "rw". Default: follows from `permits` and `shared`.
            permits: how many owners may hold a semaphore at the same time.
            shared: take a "rw" lock for reading, together with other readers.
            owner: owner name to show in lists of locks. Default: host/process/thread, or host/process/task.
            on_lost: called with the reason when the lock is lost. It runs in the event loop and must not block.
        """
        options = LockOptions(name, ttl, wait, kind, permits, shared, *self._attempt, on_lost)
        return new_lock(self._locks, options, owner)

    def queue(self, name: str, *, owner: str | None = None) -> Queue:
        """Return a queue. Write its name as namespace/name; the caller's own namespace can be left out.

        `owner`: shown to others as the owner of received items. Default: host/process/thread, or host/process/task.
        """
        return Queue(self._connection, self._sessions, name, owner or self._owner_name(thread_name()))

    def _owner_name(self, caller: str) -> str:
        if self._pid != os.getpid():  # the children of a fork must not count as one owner
            self.label, self._pid = process_name(self._given_label), os.getpid()
        return f"{self.label}/{caller}"
