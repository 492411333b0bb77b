"""Joins: the leader finds the join slots to which the ends of upstream jobs belong; see `model.joins`."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import PairEnds
from peercron.core.limits import NIGHTS_PER_PAIRING_MAX, PARTNER_WAIT_MS
from peercron.core.model.jobs import Job
from peercron.core.model.joins import Pairing, UpstreamEnd
from peercron.core.model.runs import RunState
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.joins import find_join_slot, is_same_end, job_of, outcomes_by_slot, scheduled_jobs
from peercron.core.schedule.pairing import (
    is_slot,
    join_slots_of,
    nearest_partner_slot,
    nearest_slot,
    partner_slot,
    rarest,
    span_of_join_slot,
)
from peercron.core.schedule.slots import ScheduleError
from peercron.core.timer_queue import TimerQueue

#: A join with waiting ends is examined again after this time. An edit of a schedule before it wakes nobody.
LOOK_AGAIN_MS: Final = 60_000
#: A plan examines no further join after joins with this many upstream jobs in total.
UPSTREAM_JOBS_PER_PLAN: Final = 16
#: How many ends one command settles.
ENDS_PER_PAIRING_MAX: Final = 128


class Partner(NamedTuple):
    """The slot of an upstream job for a join slot."""

    key: str
    slot_ms: int
    #: The job has ended for the slot, or it still will. If neither holds, the join slot has no partner.
    has_ended: bool = False
    is_coming: bool = False


class JoinSlots:
    """Pairs the waiting ends of one join, in the state as it is now. Raises ScheduleError."""

    def __init__(self, state: ClusterState, job: Job, now_ms: int) -> None:
        self._state, self._job, self._now_ms = state, job, now_ms
        self._calendars = state.calendars
        self._waiting = state.upstream_ends.get(job.uid, ())
        self._slots = {(end.job_key, end.slot_ms) for end in self._waiting}
        self._outcomes = cache(lambda key: outcomes_by_slot(state, key))
        #: Returns the job whose schedule gives a job its slots, or None.
        self._clock = cache(lambda key: rarest(scheduled_jobs(state, key), state.calendars))
        self._live = cache(self._live_slots)
        self._under_way = cache(self._slots_under_way)
        self.partners = cache(self._partners)
        self._rarest = self._clock(job.key)
        #: The upstream jobs whose slots are the join slots.
        self._leading = [key for key in job.definition.after if self._rarest and self._clock(key) is self._rarest]
        #: (job key, slot) -> the decided join slots that have this end.
        self._decided: dict[tuple[str, int], list[int]] = {}
        join_slots = [join_slot for join_slot in state.nights.get(job.uid, ()) if not join_slot.unscheduled]
        for join_slot in join_slots:
            for end in join_slot.ends:
                self._decided.setdefault((end.job_key, end.slot_ms), []).append(join_slot.slot_ms)
        #: Slot of the rarest schedule -> the known join slots that map to it. A join slot differs from its key only
        #: after an edit of the schedule.
        self._known: dict[int, list[int]] = {}
        begun = [end for end in self._waiting if end.job_key in self._leading and not end.unscheduled]
        slots = [end.slot_ms for end in begun if (end.job_key, end.slot_ms) not in self._decided]
        for slot_ms in (
            dict.fromkeys([*(join_slot.slot_ms for join_slot in join_slots), *slots]) if self._rarest else ()
        ):
            self._known.setdefault(self._join_slot_near(slot_ms), []).append(slot_ms)

    def command(self) -> tuple[PairEnds | None, int]:
        """Return the command for the join slots that can be decided now, if any, and when to look again."""
        pairings, done, again_ms = dict[int, Pairing](), list[str](), self._now_ms + LOOK_AGAIN_MS
        for end, join_slots in self.new_ends():
            ready = 0
            for join_slot_ms in join_slots:
                at_ms = self._ready_ms(end, join_slot_ms)
                if at_ms > self._now_ms:
                    again_ms = min(again_ms, at_ms)
                    continue
                pairing = Pairing(
                    join_slot_ms, tuple([(each.key, each.slot_ms) for each in self.partners(join_slot_ms)])
                )
                if self._changes(pairing, end):
                    if join_slot_ms not in pairings and len(pairings) == NIGHTS_PER_PAIRING_MAX:
                        continue
                    pairings[join_slot_ms] = pairing
                ready += 1
            if ready == len(join_slots):
                done.append(end.run_id)
            if len(done) == ENDS_PER_PAIRING_MAX or len(pairings) == NIGHTS_PER_PAIRING_MAX:
                break
        ordered = tuple([pairings[join_slot_ms] for join_slot_ms in sorted(pairings)])
        return PairEnds(self._job.uid, self._job.revision, ordered, tuple(done)) if ordered or done else None, again_ms

    def new_ends(self) -> Iterator[tuple[UpstreamEnd, list[int]]]:
        """Yield each new end with the join slots to which it belongs."""
        return ((end, self._join_slots_of(end)) for end in self._waiting if end.is_new)

    def _join_slot_near(self, at_ms: int) -> int:
        assert self._rarest is not None, "only a join after a schedule has join slots to search"
        return nearest_slot(self._rarest, at_ms, self._calendars)

    def _join_slots_of(self, end: UpstreamEnd) -> list[int]:
        decided, clock = self._decided.get((end.job_key, end.slot_ms), []), self._clock(end.job_key)
        if self._rarest is None:
            return decided
        if end.job_key in self._leading and not end.unscheduled:
            return decided or [end.slot_ms]
        if clock is None or end.unscheduled:
            join_slot_ms = self._join_slot_near(end.slot_ms)
            has_ended = join_slot_ms in self._outcomes(self._leading[0])
            return decided or self._known.get(join_slot_ms, [join_slot_ms] if has_ended else [])
        own_ms = nearest_partner_slot(clock, end.slot_ms, self._calendars)
        slots = join_slots_of(clock, own_ms, self._rarest, self._calendars)
        return sorted(
            {*decided, *(join_slot_ms for slot_ms in slots for join_slot_ms in self._known.get(slot_ms, [slot_ms]))}
        )

    def _ready_ms(self, end: UpstreamEnd, join_slot_ms: int) -> int:
        """Return when a join slot can be decided. After a backfill of one job, users get time for the others."""
        partners = self.partners(join_slot_ms)
        if any(partner.is_coming for partner in partners):
            last_ms = (
                span_of_join_slot(self._rarest, join_slot_ms, self._calendars).stop if self._rarest is not None else 0
            )
            return last_ms if last_ms > self._now_ms else self._now_ms + LOOK_AGAIN_MS
        is_backfill = end.beside and not end.flow.partition("/")[2].isdigit()
        return end.ended_ms + PARTNER_WAIT_MS if is_backfill and not all(each.has_ended for each in partners) else 0

    def _changes(self, pairing: Pairing, end: UpstreamEnd) -> bool:
        """Return whether a join slot is not decided yet, or would get this end."""
        join_slot = find_join_slot(self._state, self._job.uid, pairing.slot_ms)
        is_used = (end.job_key, end.slot_ms) in pairing.slots
        return join_slot is None or (
            is_used and not any(is_same_end(self._state, each, end) for each in join_slot.ends)
        )

    def _partners(self, join_slot_ms: int) -> list[Partner]:
        join_slot = find_join_slot(self._state, self._job.uid, join_slot_ms)
        ends = {end.job_key: end for end in (join_slot.ends if join_slot is not None else ()) if end.run_id}
        return [self._partner(key, join_slot_ms, ends.get(key)) for key in self._job.definition.after]

    def _partner(self, key: str, join_slot_ms: int, before: UpstreamEnd | None) -> Partner:
        """Return the slot of an upstream job for a join slot. `before`: its end, if the join was decided with one."""
        clock = self._clock(key)
        if before is not None and (clock is not None or before.is_well or self._rarest is None):
            return Partner(key, before.slot_ms, True, before.slot_ms in self._live(key))
        if self._rarest is None:
            return Partner(key, join_slot_ms)
        if clock is None:
            return self._unscheduled_partner(key, join_slot_ms, before)
        is_own = key in self._leading and (self._has_ended(key, join_slot_ms) or join_slot_ms in self._live(key))
        slot_ms = join_slot_ms if is_own else partner_slot(clock, join_slot_ms, self._rarest, self._calendars)
        if self._has_ended(key, slot_ms):
            return Partner(key, slot_ms, True, slot_ms in self._live(key))
        if self._is_coming(key, slot_ms):
            return Partner(key, slot_ms, is_coming=True)
        # The job may have had a slot for this join slot before its schedule was edited.
        old = self._under_way(key).get(nearest_partner_slot(clock, slot_ms, self._calendars), [])
        old_ms = min(old, key=lambda other: (abs(other - join_slot_ms), other), default=slot_ms)
        return Partner(key, old_ms, bool(old), old_ms in self._live(key))

    def _unscheduled_partner(self, key: str, join_slot_ms: int, before: UpstreamEnd | None) -> Partner:
        """Return the newest run of a job without a schedule that began within the span of a join slot."""
        assert self._rarest is not None, "`_partner` handles a join without a schedule"
        span = span_of_join_slot(self._rarest, self._join_slot_near(join_slot_ms), self._calendars)
        outcomes = self._outcomes(key)
        ended = [
            slot_ms for slot_ms in outcomes if slot_ms in span and outcomes[slot_ms].outcome is not RunState.SKIPPED
        ]
        ended += [slot_ms for each, slot_ms in self._slots if each == key and slot_ms in span]
        if ended or before is not None:
            slot_ms = max(ended) if before is None else max([*ended, before.slot_ms])
            return Partner(key, slot_ms, True, slot_ms in self._live(key))
        is_live = any(slot_ms in span for slot_ms in self._live(key))
        return Partner(key, join_slot_ms, is_coming=is_live or self._now_ms < span.stop)

    def _slots_under_way(self, key: str) -> dict[int, list[int]]:
        """Return slot of the job's present schedule -> the nearby slots for which the job is live, or its end waits."""
        clock, found = self._clock(key), dict[int, list[int]]()
        assert clock is not None, "`_unscheduled_partner` handles a job without a schedule"
        waiting = [end.slot_ms for end in self._waiting if end.job_key == key and not end.unscheduled]
        for slot_ms in {*self._live(key), *waiting}:
            found.setdefault(nearest_partner_slot(clock, slot_ms, self._calendars), []).append(slot_ms)
        return found

    def _has_ended(self, key: str, slot_ms: int) -> bool:
        return (key, slot_ms) in self._slots or slot_ms in self._outcomes(key)

    def _is_coming(self, key: str, slot_ms: int) -> bool:
        """Return whether a job with a schedule before it will still end for a slot."""
        state, clock = self._state, self._clock(key)
        while slot_ms not in self._live(key):
            first = job_of(state, first_job(state, key))
            if not first.definition.after:
                return state.cursors[first.uid].after_ms < slot_ms and is_slot(first, slot_ms, self._calendars)
            if any(end.is_new and end.slot_ms == slot_ms for end in state.upstream_ends.get(first.uid, ())):
                return True
            key = next((each for each in first.definition.after if self._clock(each) is clock), "")
            if not key:
                return False
        return True

    def _live_slots(self, key: str) -> frozenset[int]:
        """Return the slots of the live flows in which the job has not ended yet."""
        state = self._state
        flows = state.live_flows.get(state.job_uids[first_job(state, key)], ())
        steps = [(state.flows[flow_id].slot_ms, state.flow_steps[flow_id].get(key)) for flow_id in flows]
        return frozenset([slot_ms for slot_ms, step in steps if step is None or not step.ended_ms])


class WaitingJoinSlot(NamedTuple):
    """A join slot for which a join has an end, but is not decided yet."""

    slot_ms: int
    partners: list[Partner]


def waiting_join_slots(state: ClusterState, job: Job, now_ms: int) -> list[WaitingJoinSlot]:
    """Return the join slots for which a join waits, oldest first. Empty if this machine cannot read a schedule."""
    if job.uid not in state.upstream_ends:
        return []
    try:
        join_slots = JoinSlots(state, job, now_ms)
        slots = sorted({join_slot_ms for _, found in join_slots.new_ends() for join_slot_ms in found})
        return [WaitingJoinSlot(join_slot_ms, join_slots.partners(join_slot_ms)) for join_slot_ms in slots]
    except ScheduleError:
        return []


class JoinPlanner:
    """Plans the pairing of ends. A part of `planner.Planner`.

    >>> JoinPlanner(ClusterState()).plan(now_ms=1_000, room=9)
    []
    """

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        #: Joins with new ends, by the time of their next examination.
        self._due = TimerQueue()
        #: Uids of joins with a proposed command whose result is not known yet.
        self._pending: set[str] = set()

    def examine(self, uid: str, rest_ms: int = 0) -> None:
        """Schedule a look at the job's new ends, if it has any."""
        ends = self._state.upstream_ends.get(uid)
        if ends and uid not in self._pending and any(end.is_new for end in ends):
            self._due.put(uid, self._state.now_ms + rest_ms)
        else:
            self._due.drop(uid)

    def plan(self, now_ms: int, room: int) -> list[PairEnds]:
        """Return the commands to propose now, at most `room`, and one for each join until its result is known."""
        plans: list[PairEnds] = []
        left = UPSTREAM_JOBS_PER_PLAN
        while left > 0 and len(plans) < room and (uid := self._due.pop(now_ms)) is not None:
            left -= len(self._state.jobs[uid].definition.after)
            try:
                command, again_ms = JoinSlots(self._state, self._state.jobs[uid], now_ms).command()
            except ScheduleError:  # `Planner.problems` has the error for the job with this schedule
                command, again_ms = None, now_ms + LOOK_AGAIN_MS
            if command is None:
                self._due.put(uid, again_ms)
            else:
                plans.append(command)
                self._pending.add(uid)
        return plans

    def settle(self, command: PairEnds, rest_ms: int) -> None:
        """Process the result of a command from `plan`. The join is examined again after `rest_ms`."""
        self._pending.discard(command.job_uid)
        self.examine(command.job_uid, rest_ms)

    def next_ms(self) -> int | None:
        """Return when `plan` may have something to propose, or None if the state must change first."""
        return self._due.next_ms()

    def __len__(self) -> int:
        """Return the number of proposed commands whose result is not known yet."""
        return len(self._pending)
