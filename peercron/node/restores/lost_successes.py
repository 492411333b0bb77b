"""Finds the successes that an older state lacks and would repeat; see `core.queries.slots.lost_time`.

Only the slots that can still get a run are looked up. So the result depends on the number of jobs, and not on the
length of the lost time.
"""

from __future__ import annotations

import json
import sqlite3
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from peercron.core.apply.restores.old_cluster_nodes import is_same_cluster
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import GAP_SLOTS_MAX, LIVE_RUNS_PER_JOB_MAX, LOST_SUCCESSES_MAX
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.jobs import Job
from peercron.core.model.policies import MisfirePolicy
from peercron.core.model.repairs import work_key
from peercron.core.model.runs import RunState
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.queries.runs.lookups import find_run, packed_since
from peercron.core.queries.runs.packed_runs import has_outcome, id_of_packed, slot_ms_of
from peercron.core.queries.slots.misfire_and_overlap import window_ms
from peercron.core.schedule.calendars import schedule_of
from peercron.core.schedule.edits import with_trigger
from peercron.core.schedule.moved_slots import skipped_slots
from peercron.core.schedule.slots import ScheduleError, latest_slots
from peercron.errors import Refused
from peercron.node.history.history_file import OWN_FLOW
from peercron.node.history.ranges import Range, common
from peercron.node.port import NodePort
from peercron.system.cooperative_iteration import in_parts, iterate_cooperatively

#: The tables of a state that the search reads.
TABLES: Final = frozenset(
    {"level", "now_ms", "jobs", "job_uids", "cursors", "calendars", "runs", "live_runs", "flows", "live_flows"}
    | {"members", "recoveries", "generation", "lost_successes", "lost_flows"}
)
#: More slots than this cannot be due or live.
SUCCESSES_PER_JOB_MAX: Final = GAP_SLOTS_MAX + LIVE_RUNS_PER_JOB_MAX
#: Yields the rows that the other members have for these periods, and removes from the list what they cover.
OtherRows = Callable[[list[Range]], AsyncIterator[Sequence[HistoryRow]]]

_SUCCESSES: Final = (
    "SELECT uid, slot_ms, name, flow, ended_ms FROM jobs CROSS JOIN runs ON job = jobs.id "
    "WHERE key = ? AND outcome = 0 AND "
)


class Found(NamedTuple):
    """A successful run."""

    run_id: str
    slot_ms: int
    flow: str = ""
    #: None: it has ended after the older state.
    ended_ms: int | None = None


class Search:
    """Collects rows for `ClusterState.lost_successes`. Call `want` for each job first.

    A success counts for the job with its name, even if that job was deleted and created again in the lost time.
    That of a job which the older state has too counts only for that job.

    Args:
        older: the state that comes back. It needs only the TABLES.
        now_ms: the end of the lost time.
    """

    def __init__(self, older: ClusterState, now_ms: int) -> None:
        self.older, self.now_ms = older, now_ms
        #: Job uid -> the slots that can get a run. None: any, because a join or an application chooses them.
        self.slots: dict[str, frozenset[int] | None] = {}
        self.successes: dict[str, str] = {}
        #: The periods whose runs no history could tell.
        self.unknown: list[Range] = []
        #: True: there are more successes than LOST_SUCCESSES_MAX.
        self.is_cut = False
        #: The uids of the older state that may mean another job here, because each cluster counts its own.
        self.foreign: set[str] = set()
        self._due: dict[str, frozenset[int]] = {}
        #: Job uid -> number of its slots in `successes`.
        self._counts = Counter[str]()

    def want(self, job: Job) -> None:
        """Find the slots of a job that can get a run: the due ones of its flow's first job, and those that are live."""
        older = self.older
        first = older.jobs.get(older.job_uids.get(first_job(older, job.key), ""), job)
        if first.definition.after or is_application_job(first):
            self.slots[job.uid] = None
            return
        if first.uid not in self._due:
            self._due[first.uid] = frozenset(_due_slots(older, first, self.now_ms))
        live = [older.runs[run_id].slot_ms for run_id in older.live_runs.get(job.uid, ())]
        live += [older.flows[flow_id].slot_ms for flow_id in older.live_flows.get(first.uid, ())]
        if slots := self._due[first.uid].union(live):
            self.slots[job.uid] = slots

    def add(self, uid: str, found: Found) -> None:
        """Take a success of the job with this uid in the older state, if it could be repeated."""
        slots, older, owner = self.slots.get(uid, ()), self.older, found.run_id.partition("/")[0]
        if slots is not None and found.slot_ms not in slots:
            return
        if owner != uid and owner in older.jobs and owner not in self.foreign:
            return
        # A retried flow keeps its id. So only the successes that ended after the older state count for a live flow: the
        # retry is meant to repeat the earlier ones.
        is_of_live_flow = found.flow in older.flows and (found.ended_ms is None or found.ended_ms >= older.now_ms)
        origins = [found.run_id] * (found.run_id in older.runs) + [found.flow] * is_of_live_flow
        if work_key(uid, found.slot_ms) not in self.successes and self._counts[uid] < SUCCESSES_PER_JOB_MAX:
            self._counts[uid] += 1
            origins.append("")
        for origin in origins:
            if len(self.successes) < LOST_SUCCESSES_MAX:
                self.successes.setdefault(work_key(uid, found.slot_ms, origin), found.run_id)
            else:
                self.is_cut = True

    def inherit(self, state: ClusterState, key: str, run_id: str) -> None:
        """Take a row of `lost_successes` from the older or the present state, if that has been restored before."""
        uid, slot_ms, origin = key.split(" ", 2)
        if state is self.older or uid not in self.foreign:
            self.add(uid, Found(run_id, int(slot_ms), origin if origin in self.older.lost_flows else ""))

    def read(self, connection: sqlite3.Connection, names: Iterable[tuple[str, str]]) -> list[tuple[str, Found]]:
        """Return (uid, success) from a history file. `names`: (uid, key under which the file has the job's rows)."""
        found = []
        for uid, key in names:
            if (slots := self.slots[uid]) is None:
                query = _SUCCESSES + "ended_ms >= ? ORDER BY slot_ms DESC LIMIT ?"
                rows = connection.execute(query, (key, self.older.now_ms, GAP_SLOTS_MAX))
            else:
                query = _SUCCESSES + "slot_ms IN (SELECT value FROM json_each(?))"  # noqa: S608
                rows = connection.execute(query, (key, json.dumps([*slots])))
            for its_uid, slot_ms, name, flow, ended_ms in rows:
                run_id = f"{its_uid}/{name or slot_ms}"
                if its_uid == uid or key == self.older.jobs[uid].key:
                    found.append((uid, Found(run_id, slot_ms, run_id if flow == OWN_FLOW else flow, ended_ms)))
        return found


async def find_successes(node: NodePort, older: ClusterState, now_ms: int, others: OtherRows | None) -> Search:
    """Search the ledger and the history of this node. `others` supplies the periods that this history lacks."""
    search, names = Search(older, now_ms), list[tuple[str, str]]()
    is_own, jobs = is_same_cluster(node.state, older), tuple(older.jobs.values())
    async for job in iterate_cooperatively(jobs):
        if not _has_same_uid(node.state, older, job, is_own=is_own):
            search.foreign.add(job.uid)
    async for job in iterate_cooperatively(jobs):
        search.want(job)
        if job.uid in search.slots:
            own_uid = "" if job.uid in search.foreign else job.uid
            names += [(job.uid, key) for key in dict.fromkeys([job.key, _present_key(node.state, own_uid) or job.key])]
            for present_uid in dict.fromkeys([own_uid, node.state.job_uids.get(job.key, "")]):
                for found in _in_ledger(node.state, present_uid, older.now_ms, search.slots[job.uid]):
                    search.add(job.uid, found)
    if names:
        await _search_histories(node, search, names, others)
    for state in (node.state, older):
        async for key, run_id in iterate_cooperatively(tuple(state.lost_successes.items())):
            search.inherit(state, key, run_id)
    return search


async def _search_histories(
    node: NodePort, search: Search, names: list[tuple[str, str]], others: OtherRows | None
) -> None:
    older = search.older
    lost: Range = older.now_ms, search.now_ms
    search.unknown = [lost]
    with suppress(Refused):  # the other members may have a history that can be read
        is_written = await node.history.flush()
        for part in in_parts(names):
            async for uid, found in iterate_cooperatively(await node.history.ask(partial(search.read, names=part))):
                search.add(uid, found)
        if is_written:
            search.unknown = common([lost], [gap[:2] for gap in node.history.gaps])
    if search.unknown and others is not None:
        uids = {key: uid for uid, key in names}
        async for rows in others(search.unknown):
            async for row in iterate_cooperatively(rows):
                uid = uids.get(row.job_key, "")
                is_of_job = uid and (uid == row.job_uid or older.jobs[uid].key == row.job_key)
                if is_of_job and row.outcome == RunState.SUCCEEDED:
                    search.add(uid, Found(row.run_id, row.slot_ms, row.flow, row.ended_ms))


def _has_same_uid(state: ClusterState, older: ClusterState, job: Job, *, is_own: bool) -> bool:
    """Return whether the uid of a job of an older state means that job. A restore can bring another cluster's uids."""
    if (present := state.jobs.get(job.uid)) is not None:
        return present.created_ms == job.created_ms
    return is_own and state.generation == older.generation


def _present_key(state: ClusterState, uid: str) -> str:
    """Return the key that a job has now, or had at its deletion, or ""."""
    return state.jobs[uid].key if uid in state.jobs else state.deleted_jobs.get(uid, "")


def _in_ledger(state: ClusterState, uid: str, since_ms: int, slots: frozenset[int] | None) -> Iterator[Found]:
    for packed in reversed(packed_since(state, uid, since_ms)):
        if has_outcome(packed, RunState.SUCCEEDED) and (slots is None or slot_ms_of(packed) in slots):
            run = find_run(state, run_id := id_of_packed(uid, packed))
            yield Found(run_id, slot_ms_of(packed), run.flow if run is not None else "")


def _due_slots(state: ClusterState, job: Job, now_ms: int) -> Iterator[int]:
    """Yield the slots up to an instant that the job's misfire policy may run, at that instant or later."""
    cursor, definition, misfire = state.cursors[job.uid], job.definition, job.definition.misfire
    most = {MisfirePolicy.ALL: misfire.max, MisfirePolicy.EARLIEST: GAP_SLOTS_MAX}.get(misfire.policy, 1)
    listed = GAP_SLOTS_MAX if definition.include or definition.exclude or cursor.last_origin_ms else most
    periods = [(with_trigger(job, each.trigger), each.after_ms, each.through_ms) for each in cursor.backlogs]
    for then, after_ms, through_ms in (*periods, (job, cursor.after_ms, now_ms)):
        with suppress(ScheduleError):  # the planner gets no slots either
            schedule = schedule_of(then, state.calendars)
            slots = latest_slots(schedule, after_ms, through_ms, job.uid, min(listed, GAP_SLOTS_MAX))
            out = dict(skipped_slots(then, cursor, state.calendars, slots))
            newest = list(islice((slot_ms for slot_ms in reversed(slots) if slot_ms not in out), most))
            longest_ms = window_ms(misfire, slots[-1] - slots[0]) if slots else 0  # no period is longer
            yield from (slot_ms for slot_ms in newest if len(slots) < 2 or now_ms - slot_ms <= longest_ms)
