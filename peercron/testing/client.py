"""The `ctx.client` of a run in a LocalCluster: shared state, locks and queues without a network.

The methods have the names and arguments of `peercron.Client`, so that a job class runs unchanged.
"""

from __future__ import annotations

import asyncio
import itertools
import json
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Protocol, TypeVar

import msgspec

from peercron.client.key_prefixes import key_ranges
from peercron.client.lock_options import LockOptions
from peercron.client.locks import Lock, LockSource, new_lock
from peercron.client.request_encoding import as_json, as_stored, key_parts, name_parts, seconds
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.locks import AcquireLock, ForsakeLock, ReleaseLock, Waiting, lock_result
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.model.locks import Claim, LockKind
from peercron.core.model.shared_state import Key
from peercron.core.placement.shard_actions import holder_of
from peercron.errors import ConfigError, Problem, Refused
from peercron.jobs import Facts
from peercron.system.serialization.json_conversion import from_json, translated
from peercron.units import Duration

T = TypeVar("T")


class ClusterAccess(Protocol):
    """The part of LocalCluster that the client of a run needs."""

    state: ClusterState

    def do(self, command: Command) -> Done:
        """Apply a command. Raises Refused if the cluster refuses it."""
        ...

    async def changed(self) -> None:
        """Wait until the next command is applied."""
        ...


class LocalState:
    """Stands in for `peercron.client.shared_state.State`, but has no `watch`."""

    def __init__(self, cluster: ClusterAccess) -> None:
        self._cluster = cluster

    async def get(self, key: str, default: Any = None, *, stale: bool = False) -> Any:
        found = self._find(key)
        return default if found is None else decoded(found.value)

    async def get_as(self, key: str, kind: type[T], *, stale: bool = False) -> T | None:
        found = self._find(key)
        return None if found is None else from_json(decoded(found.value), kind, key)

    async def entry(self, key: str, *, stale: bool = False) -> Any:
        from peercron.client.shared_state import Entry

        found = self._find(key)
        return None if found is None else Entry(key, decoded(found.value), found.revision)

    async def put(self, key: str, value: Any, *, ttl: Duration | None = None, if_revision: int | None = None) -> int:
        content = as_stored(value, "value")
        done = self._cluster.do(PutKey(*key_parts(key), content, if_revision, _ms(ttl)))
        return int(done.value or 0)

    async def cas(self, key: str, value: Any, if_revision: int, *, ttl: Duration | None = None) -> int:
        return await self.put(key, value, ttl=ttl, if_revision=if_revision)

    async def incr(self, key: str, by: int = 1, *, ttl: Duration | None = None) -> int:
        return int(self._cluster.do(IncrKey(*key_parts(key), by, _ms(ttl))).value or 0)

    async def delete(self, key: str, *, if_revision: int | None = None) -> bool:
        try:
            self._cluster.do(DeleteKey(*key_parts(key), if_revision))
        except Refused as refused:
            if refused.code == "not_found":
                return False
            raise
        return True

    async def list(self, prefix: str = "", *, namespace: str | None = None, stale: bool = False) -> Any:
        from peercron.client.shared_state import Entry, Listing

        entries = [
            Entry(keys.lead + key, decoded(row.value), row.revision)
            for keys in key_ranges(prefix, namespace)
            for key, row in self._cluster.state.keys.get(keys.namespace, {}).items()
            if key.startswith(keys.prefix)
        ]
        return Listing(tuple(sorted(entries, key=lambda entry: entry.key)), self._cluster.state.index)

    def _find(self, key: str) -> Key | None:
        namespace, name = key_parts(key)
        return self._cluster.state.keys.get(namespace, {}).get(name)


class LocalHold:
    """Stands in for `peercron.client.lock_holds.LockHold`. The grant ends with the attempt. A `ttl` is ignored."""

    def __init__(self, cluster: ClusterAccess, node: str, options: LockOptions, claim: Claim) -> None:
        self._cluster, self._node, self._options, self._claim = cluster, node, options, claim
        self._namespace, self._name = name_parts("lock", options.name)
        self.token: int = 0
        #: Always empty: in a LocalCluster, a live attempt cannot lose a lock.
        self.lost: str = ""

    @property
    def held(self) -> bool:
        return self.token in self._cluster.state.lock_grants.get(f"{self._namespace}/{self._name}", {})

    async def acquire(self) -> int:
        member, options = self._cluster.state.members[self._node], self._options
        request = AcquireLock(
            self._namespace,
            self._name,
            self._claim,
            wait=options.wait != 0,
            kind=LockKind(options.kind or _default_kind(options.permits, options.shared)),
            permits=options.permits,
            member=member.info.id,
            session=member.session,
        )
        outcome = lock_result(self._cluster.do(request))
        if isinstance(outcome, Waiting):
            await self._wait_in_queue(outcome)
        self.token = self._granted_token()
        return self.token

    async def _wait_in_queue(self, waiting: Waiting) -> None:
        wait_s = None if self._options.wait is None else seconds(self._options.wait)
        try:
            async with asyncio.timeout(wait_s):
                while not self._granted_token():
                    await self._cluster.changed()
        except (TimeoutError, asyncio.CancelledError) as error:
            with suppress(Refused):  # the end of the attempt has removed the waiter already
                leave = ForsakeLock(self._namespace, self._name, waiting.waiter, waiting.asked_index, release=True)
                self._cluster.do(leave)
            if isinstance(error, TimeoutError):
                raise Refused("locked", f"lock {self._name} was not free within {wait_s:g} s") from None
            raise

    def _granted_token(self) -> int:
        """Return the token of the lock, or 0 if this request does not hold the lock."""
        key = f"{self._namespace}/{self._name}"
        token = self._cluster.state.lock_requests.get(key, {}).get(self._claim.request, 0)
        return token if token in self._cluster.state.lock_grants.get(key, {}) else 0

    async def release(self) -> None:
        if self.held:
            self._cluster.do(ReleaseLock(self._namespace, self._name, self.token))

    def guard_block(self) -> None:
        """Do nothing, because the lock cannot be lost."""

    async def __aexit__(self, *_: object) -> None:
        await self.release()


class LocalQueue:
    """Stands in for `peercron.client.queues.Queue`, but has only `put`. Tests read items with `LocalCluster.queued`."""

    def __init__(self, cluster: ClusterAccess, name: str) -> None:
        self._cluster, (self._namespace, self._name) = cluster, name_parts("queue", name)

    async def put(
        self,
        payload: Any,
        *,
        key: str | None = None,
        priority: int = 0,
        delay: Duration | None = None,
        group: str | None = None,
    ) -> int:
        binary = isinstance(payload, bytes)
        content = as_stored(payload, "payload")
        options = {"priority": checked_priority(priority), "group": group or "", "delay_ms": _ms(delay)}
        item = PutItem(self._namespace, self._name, content, binary, key or "", **options)  # type: ignore[arg-type]
        return int(self._cluster.do(item).value or 0)


class LocalClient:
    """Stands in for `peercron.Client`, but has only shared state, locks and queues."""

    def __init__(self, cluster: ClusterAccess, facts: Facts) -> None:
        self._cluster, self._facts = cluster, facts
        self._request_numbers = itertools.count(1)
        self._locks = LockSource(self._new_hold, lambda _: f"{facts.node}/{facts.job}", check_loop=lambda: None)
        self.state: LocalState = LocalState(cluster)

    def queue(self, name: str, *, owner: str | None = None) -> LocalQueue:
        return LocalQueue(self._cluster, name)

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
        on_lost: Callable[[str], object] | None = None,
    ) -> Lock:
        facts = self._facts
        options = LockOptions(name, ttl, wait, kind, permits, shared, facts.run_id, facts.token, on_lost)
        return new_lock(self._locks, options, owner)

    def _new_hold(self, options: LockOptions, owner: str) -> LocalHold:
        facts = self._facts
        request = f"{facts.run_id} {facts.token} {next(self._request_numbers)}"
        run_id = holder_of(self._cluster.state, facts.run_id, facts.token)
        claim = Claim(owner, 0, request, options.shared, run_id=run_id, attempt=facts.token)
        return LocalHold(self._cluster, facts.node, options, claim)


class BlockingProxy:
    """Wraps a LocalClient, LocalState, Lock or LocalQueue for jobs that run in a thread.

    Its methods block instead of returning coroutines, and `async with` becomes `with`.
    """

    def __init__(self, inner: Any, wait: Callable[[Coroutine[Any, Any, Any]], Any]) -> None:
        self._inner, self._wait = inner, wait

    def __getattr__(self, name: str) -> Any:
        attribute = getattr(self._inner, name)
        if not callable(attribute):
            return BlockingProxy(attribute, self._wait) if isinstance(attribute, LocalState) else attribute

        def call(*args: Any, **kwargs: Any) -> Any:
            result = attribute(*map(translated, args), **{name: translated(each) for name, each in kwargs.items()})
            if isinstance(result, Lock | LocalQueue):
                return BlockingProxy(result, self._wait)
            return self._wait(result) if asyncio.iscoroutine(result) else result

        return call

    def __enter__(self) -> BlockingProxy:
        return BlockingProxy(self._wait(self._inner.__aenter__()), self._wait)

    def __exit__(self, *exception: object) -> None:
        self._wait(self._inner.__aexit__(*exception))


def _default_kind(permits: int, shared: bool) -> LockKind:
    if shared:
        return LockKind.RW
    return LockKind.MUTEX if permits == 1 else LockKind.SEMAPHORE


def _ms(duration: Duration | None) -> int:
    return 0 if duration is None else round(seconds(duration) * 1_000)


def checked_priority(priority: object) -> int:
    """Return a priority as a node would read it from a request. Raises ConfigError as a real cluster does."""
    if type(sent := json.loads(as_json(priority, "priority"))) is not int:
        raise ConfigError([Problem("priority", f"must be a whole number; got {sent!r:.80}")])
    return sent


def decoded(value: bytes) -> Any:
    """Return the JSON value, or the bytes if a node would not take them for JSON."""
    try:
        msgspec.json.decode(value)  # the node's parser; Python's also accepts NaN, UTF-16 and UTF-32
        return json.loads(value)
    except (msgspec.DecodeError, ValueError, RecursionError):
        return value
