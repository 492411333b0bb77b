"""Deadlocks: find out whether a wait for a lock would close a cycle of waits.

An owner is stuck if it waits for a lock that it can never get. A wait for a mutex or a read-write lock never ends if it
conflicts with the grant of a stuck holder. A wait for a semaphore never ends if all holders are stuck. If one of them
is not stuck, it can return a permit.

A queue is served in order: the first waiter waits for the holders, and each later waiter waits for the one ahead of it.
A writer in the queue of a read-write lock always waits for the holders too.

Each wait is checked when it begins, and refused if it closes a cycle. So the newest wait is the one that is refused.

Two teams may give their owners the same names. So a search neither leaves nor enters the namespace of a team.
"""

from __future__ import annotations

from functools import cached_property

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import DEADLOCK_NAMED_MAX, DEADLOCK_WAITS_MAX
from peercron.core.model.locks import Claim, LockKind
from peercron.core.reasons import coded, joined
from peercron.core.struct_rows import as_struct


def deadlock(state: ClusterState, key: str, claim: Claim) -> str:
    """Describe the cycle that the claim would close by waiting for the lock `key`. Return "" if no cycle is found.

    An owner that neither holds a lock nor waits for one cannot be part of a cycle. The search examines only about
    DEADLOCK_WAITS_MAX waits, so it can miss a very large cycle.
    """
    if claim.owner_or_run not in state.lock_owners:
        return ""
    search = _Search(state, _team_of(state, key))
    if not search.gather(
        claim.owner_or_run, _Wait(key, search.blockers(key, claim, len(search.queue(key))), search.any_of(key))
    ):
        return ""
    return search.cycle_from(claim.owner_or_run)


def _team_of(state: ClusterState, key: str) -> str:
    namespace = key.partition("/")[0]
    return namespace if namespace in state.namespaces else ""


@as_struct
class _Wait:
    #: Key of the lock.
    key: str
    #: The owners that block this wait.
    blockers: tuple[str, ...]
    #: True: the lock is a semaphore, and the wait ends when one of the blockers returns its permit.
    #: False: the wait ends when no blocker is left.
    any_of: bool


class _Search:
    """Searches for the cycle of waits that a new wait for a lock would close."""

    def __init__(self, state: ClusterState, team: str) -> None:
        self._state, self._team = state, team
        self._waits: dict[str, list[_Wait]] = {}
        self._queues: dict[str, _Queue] = {}

    def queue(self, key: str) -> _Queue:
        if key not in self._queues:
            self._queues[key] = _Queue(self._state, key)
        return self._queues[key]

    def blockers(self, key: str, claim: Claim, place: int) -> tuple[str, ...]:
        """Return the owners that block this claim at its position in the queue."""
        queue = self.queue(key)
        before = (queue.names[place - 1],) if place else ()
        if not place or (self._state.locks[key].kind is LockKind.RW and not claim.shared):
            return before + (queue.writers if claim.shared else queue.holders)
        return before

    def any_of(self, key: str) -> bool:
        """Return whether a new waiter needs only one of the holders to release the lock."""
        return self._state.locks[key].kind is LockKind.SEMAPHORE and not self.queue(key).names

    def gather(self, owner: str, wait: _Wait) -> bool:
        """Collect the waits of all owners that block this wait, directly or indirectly. Return False if there are more
        than DEADLOCK_WAITS_MAX.
        """
        self._waits[owner] = [wait, *self._waits_of(owner)]
        examined, found = 0, list(wait.blockers)
        while found:
            name = found.pop()
            if name in self._waits:
                continue
            self._waits[name] = self._waits_of(name)
            for each in self._waits[name]:
                found += each.blockers
                examined += len(each.blockers)
            if examined > DEADLOCK_WAITS_MAX:
                return False
        return True

    def cycle_from(self, owner: str) -> str:
        stuck = self._deadlocked()
        if owner not in stuck:
            return ""
        path: dict[str, str] = {}  # owner -> the reason that describes its wait
        while owner not in path:
            wait, blocker = next((wait, name) for wait in self._waits[owner] for name in wait.blockers if name in stuck)
            path[owner], owner = self._reason(owner, wait.key, blocker), blocker
        links = list(path.values())[list(path).index(owner) :]
        more: list[str] = (
            [coded("deadlock_more", len(links) - DEADLOCK_NAMED_MAX)] if len(links) > DEADLOCK_NAMED_MAX else []
        )
        return joined(links[:DEADLOCK_NAMED_MAX] + more)

    def _deadlocked(self) -> dict[str, None]:
        """Return the owners that can never proceed.

        To find them, first let the owners without a wait proceed. This ends the waits of other owners, which can then
        proceed too, and so on. The owners that are left are deadlocked.
        """
        waiting = {owner: sum(bool(wait.blockers) for wait in waits) for owner, waits in self._waits.items()}
        #: (owner, index of one of its waits) -> how many blockers must proceed before this wait ends.
        needed: dict[tuple[str, int], int] = {}
        #: Owner -> the waits that it blocks.
        blocked: dict[str, list[tuple[str, int]]] = {}
        for owner, waits in self._waits.items():
            for n, wait in enumerate(waits):
                needed[owner, n] = 1 if wait.any_of else len(wait.blockers)
                for blocker in wait.blockers:
                    blocked.setdefault(blocker, []).append((owner, n))
        free = [owner for owner in blocked if not waiting.get(owner)]
        while free:
            for each in blocked.get(free.pop(), ()):
                needed[each] -= 1
                if not needed[each]:
                    waiting[each[0]] -= 1
                    if not waiting[each[0]]:
                        free.append(each[0])
        return {owner: None for owner, waits in waiting.items() if waits}

    def _waits_of(self, owner: str) -> list[_Wait]:
        found = []
        for id_, key in self._state.lock_owners.get(owner, {}).items():
            waiter = self._state.lock_waiters.get(key, {}).get(id_)
            if waiter is not None and _team_of(self._state, key) == self._team:
                place = self.queue(key).places[id_]
                any_of = self._state.locks[key].kind is LockKind.SEMAPHORE and not place
                found.append(_Wait(key, self.blockers(key, waiter.claim, place), any_of))
        return found

    def _reason(self, owner: str, key: str, blocker: str) -> str:
        """Describe one link of a cycle: `owner` waits for the lock `key`, and `blocker` is in its way.

        The reason says whether the blocker holds the lock, or is ahead of the owner in the queue.
        """
        held = any(grant.claim.owner_or_run == blocker for grant in self._state.lock_grants.get(key, {}).values())
        return coded("deadlock_holds" if held else "deadlock_queued", owner, key, blocker)


class _Queue:
    """The waiters and holders of one lock."""

    def __init__(self, state: ClusterState, key: str) -> None:
        waiters = state.lock_waiters.get(key, {})
        self._grants = [grant.claim for grant in state.lock_grants.get(key, {}).values() if not grant.free_ms]
        self.names = [waiter.claim.owner_or_run for waiter in waiters.values()]
        self.places = {id_: place for place, id_ in enumerate(waiters)}

    def __len__(self) -> int:
        return len(self.names)

    @cached_property
    def holders(self) -> tuple[str, ...]:
        return tuple(claim.owner_or_run for claim in self._grants)

    @cached_property
    def writers(self) -> tuple[str, ...]:
        return tuple(claim.owner_or_run for claim in self._grants if not claim.shared)
