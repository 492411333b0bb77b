"""Sees to it that each output of this member, its own or a copy, is also on another member that stays.

Every member that holds an output does this, so in the end two members that stay have the output. The replicator
reconciles instead of reacting to events: it asks the other members which outputs they have. It forgets a member's
answers when that member leaves or restarts.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Iterable, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from peercron.clock import Clock
from peercron.core.model.members import Member, Role
from peercron.core.model.runs import Attempt
from peercron.core.queries.nodes.member_names_and_sessions import stays
from peercron.core.queries.runs.run_finder import RunFinder
from peercron.formats.api.runs import BATCH_COPIES_MAX, CHECKED_NAMES_MAX, OutputsChecked, OutputToKeep
from peercron.formats.outputs.pieces import Incomplete
from peercron.node.port import NodePort
from peercron.outputs.copies.output_keepers import TRIED_MAX, KeeperRequests, keepers
from peercron.outputs.holdings import Holdings, Packed
from peercron.outputs.search.kept_outputs import attempt_of
from peercron.system.background_tasks import Tasks

log = logging.getLogger(__name__)

#: A copy that fails is tried again after a pause. The pause grows with the time since the first try, up to this limit.
RETRY_S_MAX: Final = 3_600.0
#: If a copy has failed for this long, the link may be too slow for it. Then its short form is tried as well.
LONG_COPY_S_MAX: Final = 600.0
#: A copy waits this long for the checksum of its output. On a full disk, that never comes.
CHECKSUM_S_MAX: Final = 30.0
#: After this many failures in a row, a member is left alone until the next round.
FAILURES_MAX: Final = 3
#: How often the other members are asked again. They then read their files, so this finds damage that no reader has met.
CHECK_EVERY_S: Final = 6 * 3_600.0
#: A member answers for no further output once it has read this much for one request.
CHECKED_BYTES_MAX: Final = 32 << 20
#: Outputs up to this size are sent in batches. A full batch must fit into the body of a request.
BATCHED_BYTES_MAX: Final = 8 << 10
#: How long `hand_over` waits for the copies, and how long the member counts as leaving after that call.
HAND_OVER_WAIT_S, LEAVING_S = 2.0, 30.0


class Held(Enum):
    """The state of an output on another member."""

    YES = auto()
    #: It had the output when it was last asked, which is long ago.
    EARLIER = auto()
    NO = auto()
    #: It has removed the output for a limit. To send it again would only displace another one.
    REMOVED = auto()


class Peer(NamedTuple):
    session: int
    is_online: bool
    stays: bool


class View(NamedTuple):
    """The other members that keep outputs, by their ids, and whether this one leaves."""

    own_id: str
    peers: dict[str, Peer]
    is_leaving: bool


class OutputReplicator:
    """Copies the outputs of one member to the others."""

    def __init__(self, node: NodePort, clock: Clock, requests: KeeperRequests) -> None:
        self._node, self._clock, self._requests = node, clock, requests
        self._holdings, self._runs = Holdings(node.settings.data_dir), RunFinder()
        self._view = View("", {}, is_leaving=False)
        self._has_listed = False
        #: Name of each local output -> id of another member -> the output's state on that member. No entry: unknown.
        self._held: dict[str, dict[str, Held]] = {}
        #: The outputs that may need work -> the monotonic times of their first and latest try, if one has failed.
        self._open: dict[str, tuple[float, float] | None] = {}
        #: The outputs whose local files are so damaged that nothing can be copied.
        self._unusable: set[str] = set()
        #: The outputs that were found damaged here, until the other members are told.
        self._damaged: set[str] = set()
        #: The failures of each member in this round.
        self._failures: Counter[str] = Counter()
        #: The members that have not taken a batch in this round.
        self._unbatched: set[str] = set()
        self._check_at_s, self._leaving_until_s = clock.monotonic() + CHECK_EVERY_S, float("-inf")
        self._tasks, self._round, self._listing = Tasks(), asyncio.Lock(), asyncio.Lock()

    def wake(self) -> None:
        """Start a round in the background, unless one is under way."""
        if not self._tasks:
            self._tasks.start(self._replicate_or_log())

    async def close(self) -> None:
        await self._tasks.close()

    async def hand_over(self) -> int:
        """Return the number of ended outputs that no other online member that stays is known to have, and copy them."""
        self._leaving_until_s = self._clock.monotonic() + LEAVING_S
        self.wake()
        await self._tasks.wait(HAND_OVER_WAIT_S)
        await self._update()
        safe = {each for each, peer in self._view.peers.items() if peer.is_online and peer.stays}
        alone = [name for name, held in self._held.items() if Held.YES not in map(held.get, safe)]
        return sum(name not in self._unusable and not self._is_live(name) for name in alone)

    def note_copy(self, name: str, holder: str) -> None:
        """Note that this member has stored a copy. `holder` names a member that has the output too, or is empty."""
        self._unusable.discard(name)
        self._open.setdefault(name, None)
        held = self._held.setdefault(name, {})
        held |= {each.info.id: Held.YES for each in self._node.state.members.values() if each.info.name == holder}

    def note_damage(self, name: str) -> None:
        """Tell the other members that an output is damaged here. One that has it then makes another copy."""
        if len(self._damaged) < CHECKED_NAMES_MAX:
            self._damaged.add(name)

    async def answer(self, names: Sequence[str], damaged: Iterable[str]) -> OutputsChecked:
        """Tell another member which outputs are here, and hear which ones it has found damaged."""
        for name in damaged:
            if name in self._held:
                self._held[name], self._open[name] = {}, None
        return await asyncio.to_thread(self._verify, [(name, self.attempt(name)) for name in names])

    def _verify(self, outputs: Sequence[tuple[str, Attempt | None]]) -> OutputsChecked:
        answer: OutputsChecked = {"checked": 0, "whole": [], "damaged": []}
        read_bytes = 0
        for name, attempt in outputs:
            verdict = self._holdings.verify(name, attempt)
            answer["checked"] += 1
            if verdict.is_whole is not None:
                (answer["whole"] if verdict.is_whole else answer["damaged"]).append(name)
            if (read_bytes := read_bytes + verdict.read_bytes) >= CHECKED_BYTES_MAX:
                break
        return answer

    def attempt(self, name: str) -> Attempt | None:
        """Return the attempt that has written an output, if the replicated state still has it."""
        token, run_id = attempt_of(name)
        run = self._runs.find(self._node.state, run_id)
        return next((each for each in run.attempts if each.token == token), None) if run else None

    async def replicate(self) -> None:
        """Make one round of copies. Those that fail are tried again in a later round. Raises OSError."""
        async with self._round:
            await self._update()
            self._failures.clear()
            self._unbatched.clear()
            if not any(peer.is_online for peer in self._view.peers.values()):
                return
            await self._report_damage()
            names = list(self._open)
            for start in range(0, len(names), CHECKED_NAMES_MAX):
                page = [name for name in names[start : start + CHECKED_NAMES_MAX] if self._is_due(name)]
                for member in self._online():
                    await self._ask(member, [name for name in page if self._is_to_ask(name, member.info.id)])
                await self._copy_in_batches(page)
                for name in page:
                    await self._settle(name)
                await asyncio.sleep(0)
                self._compare_members()

    async def _replicate_or_log(self) -> None:
        try:
            await self.replicate()
        except OSError as error:
            log.warning("outputs_not_copied", extra={"reason": str(error)})
        except Exception:  # as for each periodic action, the next round follows as usual
            log.exception("background_action_failed", extra={"action": "OutputReplicator.replicate"})

    # Listing the outputs and the members.

    async def _update(self) -> None:
        async with self._listing:
            self._compare_members()
            known = set(self._held)
            own, copies = await asyncio.to_thread(self._list)
            for name in known - own - copies:
                self._held.pop(name)
                self._open.pop(name, None)
                self._unusable.discard(name)
            for name in (own | copies) - self._held.keys():
                is_fresh = self._has_listed and name in own  # no other member can have it yet
                self._held[name], self._open[name] = dict.fromkeys(self._view.peers if is_fresh else (), Held.NO), None
            self._has_listed = True

    def _list(self) -> tuple[frozenset[str], frozenset[str]]:
        return self._holdings.own.names(), self._holdings.copies.names()

    def _compare_members(self) -> None:
        """Forget the answers that may no longer be true. After any change, each output is looked at again."""
        state, now_s, before = self._node.state, self._clock.monotonic(), self._view
        own_id = next((each.info.id for each in state.members.values() if each.info.name == self._node.name), "")
        peers = {
            each.info.id: Peer(each.session, each.open, stays(state, each))
            for each in state.members.values()
            if each.info.id != own_id and each.info.role is not Role.WITNESS
        }
        self._view = View(own_id, peers, own_id in state.drained or now_s < self._leaving_until_s)
        if self._view == before and now_s < self._check_at_s:
            return
        same = {each for each, peer in before.peers.items() if each in peers and peers[each].session == peer.session}
        same |= peers.keys() - before.peers.keys()
        if is_checked := now_s >= self._check_at_s:
            self._check_at_s = now_s + CHECK_EVERY_S
            self._unusable.clear()
        # When this member begins to leave, it asks the others again, because their earlier answers may be stale.
        is_doubted = is_checked or (self._view.is_leaving and not before.is_leaving)
        kept = {
            Held.YES: Held.EARLIER if is_doubted else Held.YES,
            Held.EARLIER: Held.EARLIER,
            Held.REMOVED: Held.REMOVED,
        }
        for name, held in self._held.items():
            self._held[name] = {each: kept[has] for each, has in held.items() if each in same and has in kept}
        self._open = dict.fromkeys(self._held)

    def _online(self) -> list[Member]:
        members = self._node.state.members
        return [members[each] for each, peer in self._view.peers.items() if peer.is_online and each in members]

    def _is_live(self, name: str) -> bool:
        token, run_id = attempt_of(name)
        return self._node.runs_here(run_id, token)

    # Asking and copying.

    def _is_due(self, name: str) -> bool:
        if name not in self._open:
            return False
        first_s, last_s = self._open[name] or (0.0, float("-inf"))
        pause_s = 0.0 if self._view.is_leaving else min(max(0.0, last_s - first_s), RETRY_S_MAX)
        return self._clock.monotonic() >= last_s + pause_s and not self._is_live(name)

    def _counts(self, member_id: str) -> bool:
        """Return whether a copy on the given member is enough.

        A copy on a drained member is enough only while no member that stays is online.
        """
        peers = self._view.peers
        if (peer := peers.get(member_id)) is None or (self._view.is_leaving and not peer.is_online):
            return False
        return peer.stays or not any(each.stays and each.is_online for each in peers.values())

    def _is_safe(self, name: str) -> bool:
        enough = (Held.YES, Held.EARLIER) if self._view.is_leaving else (Held.YES, Held.EARLIER, Held.REMOVED)
        return any(has in enough and self._counts(each) for each, has in self._held.get(name, {}).items())

    def _is_to_ask(self, name: str, member_id: str) -> bool:
        has = self._held.get(name, {}).get(member_id)
        return self._counts(member_id) and (has is Held.EARLIER or (has is None and not self._is_safe(name)))

    async def _ask(self, member: Member, names: list[str]) -> None:
        """Ask a member which of these outputs it has, and note its answers."""
        member_id = member.info.id
        while names and self._failures[member_id] < FAILURES_MAX:
            answer = await self._requests.check(member, names)
            if answer is None or not answer["checked"]:
                self._failures[member_id] = FAILURES_MAX
                break
            found = dict.fromkeys(answer["whole"], Held.YES) | dict.fromkeys(answer["damaged"], Held.NO)
            for name in names[: answer["checked"]]:
                held = self._held.get(name, {})
                held[member_id] = found.get(name, Held.REMOVED if _has(held.get(member_id)) else Held.NO)
            names = names[answer["checked"] :]

    async def _report_damage(self) -> None:
        damaged, self._damaged = sorted(self._damaged), set()
        for member in self._online() if damaged else ():
            await self._requests.check(member, (), damaged)

    def _keepers(self, name: str) -> list[Member]:
        """Return the members on which a copy of this output is wanted, the best one first."""
        members = keepers(self._node.state, attempt_of(name)[1], self._view.own_id)
        return [each for each in members if self._counts(each.info.id)]

    def _is_ready(self, name: str, member_id: str) -> bool:
        return member_id in self._held.get(name, {}) and self._failures[member_id] < FAILURES_MAX

    async def _copy_in_batches(self, names: Sequence[str]) -> None:
        """Send the short, whole outputs together, which saves requests and syncs. `_settle` copies all that is left."""
        wanted: dict[str, list[str]] = {}
        for name in names:
            if name not in self._unusable and not self._is_safe(name):
                ready = (each.info.id for each in self._keepers(name) if self._is_ready(name, each.info.id))
                if member_id := next(ready, None):
                    wanted.setdefault(member_id, []).append(name)
        for member in self._online():
            left = wanted.get(member.info.id, [])
            while len(left) > 1 and member.info.id not in self._unbatched:
                await self._copy_batch(member, left[:BATCH_COPIES_MAX])
                left = left[BATCH_COPIES_MAX:]

    async def _copy_batch(self, member: Member, names: Sequence[str]) -> None:
        member_id, attempts = member.info.id, {name: self.attempt(name) for name in names}
        # If the members change meanwhile, or one reports damage, these entries are replaced and the answer is void.
        held = {name: self._held.get(name, {}) for name in names}
        short = await asyncio.to_thread(self._holdings.packed_short, attempts, BATCHED_BYTES_MAX)
        if not short:
            return
        copies = [OutputToKeep(name, packed.data, packed.written_ms) for name, packed in short.items()]
        if await self._requests.put_all(member, copies):
            self._failures[member_id] = 0
            for name in short:
                held[name][member_id] = Held.YES
        else:
            self._failures[member_id] += 1
            self._unbatched.add(member_id)

    async def _settle(self, name: str) -> None:
        """Copy an output if it needs that. It stays open if a later round can do more."""
        if name not in self._open:
            return
        held, is_done = self._held[name], True
        if self._is_safe(name):
            is_done = not any(self._is_to_ask(name, each) and self._view.peers[each].is_online for each in held)
        elif name not in self._unusable:
            members = self._keepers(name)
            ready = [each for each in members if self._is_ready(name, each.info.id)]
            is_done = await self._copy(name, ready[:TRIED_MAX]) if ready else not members
        # Otherwise the members have changed meanwhile, or one has reported damage.
        if is_done and self._held.get(name) is held:
            self._open.pop(name, None)

    async def _copy(self, name: str, members: Sequence[Member]) -> bool:
        """Send an output to the first member that takes it. Returns False if it must be tried again."""
        now_s = self._clock.monotonic()
        first_s = (self._open.pop(name) or (now_s, now_s))[0]
        # Insert the output at the end of `_open`, so that a copy that keeps failing does not delay the others.
        self._open[name] = first_s, now_s
        try:
            packed = await asyncio.to_thread(self._holdings.packed, name, self.attempt(name))
        except FileNotFoundError:
            # If the whole output was removed, the next listing drops it. If only a segment was, the copy is retried.
            return False
        except OSError as error:
            if name not in self._node.unwritten_outputs():  # otherwise its run says what it lacks
                log.warning("output_damaged", extra={"run": attempt_of(name)[1], "reason": str(error)})
            if isinstance(error, Incomplete):
                self._unusable.add(name)
                self.note_damage(name)
            return isinstance(error, Incomplete)
        if packed.is_early and now_s - first_s < CHECKSUM_S_MAX:
            return False
        for member in members:
            if await self._send(member, name, packed, tries_short=now_s - first_s > LONG_COPY_S_MAX):
                self._held.get(name, {})[member.info.id] = Held.YES
                return True
        return False

    async def _send(self, member: Member, name: str, packed: Packed, *, tries_short: bool) -> bool:
        member_id = member.info.id
        for is_short in (False, True)[: 1 + tries_short]:
            if await self._requests.put(member, name, packed.data, is_short=is_short, written_ms=packed.written_ms):
                self._failures[member_id] = 0
                return True
        self._failures[member_id] += 1
        return False


def _has(held: Held | None) -> bool:
    return held is Held.YES or held is Held.EARLIER
