"""The model records the history of each slot, and checks it against the rules. It never asks the code.

1. A job has the slots that the manual gives it: with calendars, moves, first and last date, and its zone.
2. A slot is known by the job's uid and its origin: its instant before any move or jitter.
3. No run of a slot starts while another is live, or after a success, unless the request said so.
4. A repair never costs a scheduled slot. The slot waits, and goes before the repairs that wait.
5. A slot that was due before or after an edit runs, or gets an entry.
6. A move changes only the name. The steps of a deleted job's flow keep its params and results, or are skipped.
7. An attempt runs a pair of task and hosts that one revision had. If only the hosts were edited, it follows them.
8. A backfill can be listed and cancelled, and waits while its job is paused. It starts no slot on an excluded day.
"""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.repairs.manual_slots import DAY, MINUTE, Slot, is_included, local, slots_of, text, trigger_of

JITTER_MAX = 20 * MINUTE
#: The cluster keeps so many ended runs of a job with their shards; see docs/reference/limits.md.
RUNS_KEPT = 20
#: The kinds of problems that say that work is undone.
UNDONE = ("failed", "missed", "flow", "unfinished")


class Broken(AssertionError):
    """The cluster has broken one of the statements."""

    def __init__(self, statement: str, detail: str) -> None:
        super().__init__(f"{statement}: {detail}")
        self.statement = statement


@dataclass
class Work:
    """The history of one slot of one job."""

    #: The instants that the slot has had, under any definition.
    instants: set[int] = field(default_factory=set)
    #: Those of them that were on an included day.
    included: set[int] = field(default_factory=set)
    #: The instant of its first run or entry. None: it has not had its turn.
    turn: int | None = None
    is_due: bool = False
    #: The instant from which an edit has taken it. It may still come then.
    postponed: int = 0
    is_done: bool = False
    #: A run that may stand for this slot has succeeded. See `RunSlot`.
    may_be_done: bool = False


class RunSlot(NamedTuple):
    """The slots for which an instant stands, by their origins. Slots that meet at one instant share a run.

    The rules do not say whether that run also stands for a slot that had its turn elsewhere, before an edit moved it
    here, or for one that an edit has moved here when this instant had passed. Such a slot is only in `maybe`, and
    the model accepts both.
    """

    sure: frozenset[int]
    maybe: frozenset[int]
    by_hand: bool = False
    params: tuple[tuple[str, str], ...] = ()


@dataclass
class Job:
    uid: str
    #: The jobs of one flow share this name.
    family: str
    #: The last one is current.
    revisions: list[dict]
    #: The slots up to this instant were judged under earlier definitions.
    since: int
    #: When it got its present trigger.
    trigger_since: int
    slots: dict[int, Slot] = field(default_factory=dict)
    #: Origins of the slots that lay before the start of the trigger. They are not due, unless an edit moves them ahead.
    bygone: set[int] = field(default_factory=set)
    after: tuple[str, ...] = ()
    is_paused: bool = False
    is_deleted: bool = False
    #: By the instant of their runs: slots that succeeded, that failed or were missed, and that a user has stopped.
    succeeded: set[int] = field(default_factory=set)
    failed: set[int] = field(default_factory=set)
    stopped: set[int] = field(default_factory=set)
    #: Instant -> the newest run that has succeeded.
    last_success: dict[int, Run] = field(default_factory=dict)
    #: Slots in which a step before this one has been repeated on request, so that this one may follow.
    may_repeat: Counter[int] = field(default_factory=Counter)
    shards_done: set[tuple[int, str]] = field(default_factory=set)

    @property
    def table(self) -> dict:
        return self.revisions[-1]

    @property
    def name(self) -> str:
        return self.table["name"]


@dataclass
class Request:
    """A request of a person. `kind`: "backfill", "retry", "run", "cancel", "pause", "delete" or "edit"."""

    kind: str
    #: It says that a success is to be repeated.
    repeats: bool = False
    alone: bool = False
    #: It is the command of `report`, which repeats no shard either.
    is_advised: bool = False
    params: tuple[tuple[str, str], ...] = ()
    is_cancelled: bool = False


@dataclass
class Run:
    id: str
    job: Job
    slot: int
    #: None: the schedule has asked for it.
    request: Request | None
    repeats: bool
    has_begun: bool = False
    outcome: str = ""

    @property
    def is_repair(self) -> bool:
        return self.request is not None and self.request.kind != "run"

    def __str__(self) -> str:
        return f"{self.job.name} {text(self.slot)} ({self.id}, {self.request.kind if self.request else 'scheduled'})"


class Judge:
    """Keeps the time, the story so far, and how often each situation has occurred."""

    def __init__(self, now: int) -> None:
        self.start = self.now = now
        self.log: list[str] = []
        self.seen: Counter[str] = Counter()

    def note(self, line: str) -> None:
        self.log.append(f"{text(self.now)} {line}")

    def check(self, holds: object, statement: str, detail: object) -> None:
        if not holds:
            raise Broken(statement, str(detail))


class Model(Judge):
    def __init__(self, now: int) -> None:
        super().__init__(now)
        #: (uid, origin) -> what has happened.
        self.work: dict[tuple[str, int], Work] = defaultdict(Work)
        self.jobs: dict[str, Job] = {}
        self.calendars: dict[str, list[str]] = {}
        #: (family, instant of a run) -> its slots.
        self.run_slots: dict[tuple[str, int], RunSlot] = {}
        #: Those that only a deleted first job had. Their flows may still go on.
        self._former_run_slots: set[tuple[str, int]] = set()
        self.live: dict[str, Run] = {}
        self.ended: list[Run] = []
        #: The request that the cluster is answering.
        self.request: Request | None = None
        #: (kind, uid) of each open problem -> how many of the ended runs are too early to end it.
        self._problems: dict[tuple[str, str], int] = {}

    # These methods record the jobs and calendars that people define.

    def add(self, uid: str, family: str, table: dict) -> Job:
        job = self.jobs[uid] = Job(uid, family, [table], since=self.now, trigger_since=self.now)
        self._compute_slots(job, is_new_trigger=True)
        return job

    def revise(self, job: Job, table: dict | None = None) -> None:
        """Take an edit of a job, or without `table` one of its calendars."""
        old = job.slots
        keeps_trigger = table is None or trigger_of(table) == trigger_of(job.table)
        self._note_due_slots(job)
        for (uid, _), work in self.work.items() if not keeps_trigger else ():
            if uid == job.uid and work.turn is None and work.postponed > self.now:
                work.is_due = False
        old_since, job.trigger_since = job.trigger_since, job.trigger_since if keeps_trigger else self.now
        job.revisions += [table] if table is not None else []
        self._compute_slots(job, is_new_trigger=not keeps_trigger)
        for origin, slot in old.items():
            if keeps_trigger and origin in job.bygone:
                continue
            new, work = job.slots.get(origin), self.work[job.uid, origin]
            if keeps_trigger and new is not None and min(new.at, work.postponed) > self.now:
                work.postponed = new.at  # before it came, an edit has given it a coming instant again
            # A new trigger replaces the coming slots of the old one. A calendar only moves or excludes them.
            was_due = slot.runs or (new is not None and new.runs and new.at > job.trigger_since)
            if (
                keeps_trigger
                and was_due
                and slot.at > self.now
                and (new is None or new.at <= self.now)
                and work.turn is None
            ):
                work.is_due, work.postponed = True, slot.at
                self.seen["an edit takes a coming slot away"] += 1
            elif new is None and slot.runs and work.turn is None and old_since <= origin <= self.now < slot.at:
                # Its time had come, and a calendar had postponed it. Only a slot of that day can take its place.
                # If it has met a coming slot there, the two are one slot, which the new trigger replaces.
                is_coming = any(each.at == slot.at for other, each in old.items() if other > self.now)
                work.is_due |= not is_coming and not any(
                    each.runs and self.now < each.at < slot.at + DAY for each in job.slots.values()
                )
            elif new is not None and new.at != slot.at and work.is_done:
                self.seen["an edit moves a slot that is done"] += 1

    def begin_other_slots(self, family: str) -> None:
        """Take a new first job of a flow. Its slots are other slots, so its steps know only their own instants."""
        for (uid, _), work in self.work.items():
            work.is_done &= self.jobs[uid].family != family
        self._former_run_slots |= {key for key in self.run_slots if key[0] == family}

    def _compute_slots(self, job: Job, *, is_new_trigger: bool) -> None:
        job.slots = slots_of(job.table, self.calendars, self.start - 15 * DAY, self.start + 45 * DAY)
        if is_new_trigger:
            job.bygone = {origin for origin, slot in job.slots.items() if slot.at <= self.now}
        job.bygone -= {origin for origin, slot in job.slots.items() if slot.at > self.now}
        for origin, slot in job.slots.items():
            self.work[job.uid, origin].instants |= {origin, slot.at}
            self.work[job.uid, origin].included |= {slot.at} if slot.runs else set()

    def _note_due_slots(self, job: Job) -> None:
        for origin, slot in job.slots.items():
            if job.since < slot.at <= self.now and origin not in job.bygone:
                self.work[job.uid, origin].is_due = True
        job.since = self.now

    # These methods check the runs and entries of the cluster.

    def observe(self, state, rows) -> None:
        """Take the effects of one command: `rows` are its entries in the ledgers."""
        ended = [self._end(row) for row in rows]
        for run in state.runs.values():
            if not run.parent and run.id not in self.live:
                self.live[run.id] = self._new_run(run.id, run.job_uid, run.slot_ms, has_run=True)
                self.note(f"    created {self.live[run.id]}")
        if self.request is not None and self.request.kind in ("backfill", "retry"):
            hit = [run for run in ended if run.outcome == "cancelled" and run.request is None]
            hit += [run for run in self.live.values() if run.request is None and state.runs[run.id].cancel_requested]
            self.check(not hit, "a repair costs no scheduled slot", f"it has cancelled {hit[:1] and hit[0]}")
        self._check_problems(state, ended)

    def _new_run(self, run_id: str, uid: str, at: int, *, has_run: bool) -> Run:
        job, request = self.jobs[uid], self.request
        request = request if request is not None and request.kind in ("backfill", "retry", "run") else None
        if request is not None and request.kind == "run" and at != self.now:  # it has replaced another slot
            request = None
        if request is not None and request.kind == "run":
            self.run_slots[job.family, at] = RunSlot(frozenset({at}), frozenset({at}), True, request.params)
        elif not job.after and (request is None or request.kind == "backfill"):
            self._find_run_slot(job, at, is_scheduled=request is None, has_run=has_run)
        self.check((job.family, at) in self.run_slots, "no run is for a slot that the job does not have", text(at))
        if job.after and request is None:
            before = [run for run in reversed(self.ended) if run.job.family == job.family and run.slot == at]
            return Run(run_id, job, at, before[0].request if before else None, repeats=False)
        return Run(run_id, job, at, request, repeats=request is not None and request.repeats)

    def _find_run_slot(self, job: Job, at: int, *, is_scheduled: bool, has_run: bool) -> None:
        origins = {o for o, slot in job.slots.items() if slot.at == at and (slot.runs or not has_run)}
        present = at if origins else None
        if not origins:  # an edit has taken the slot from this instant, but it is still the same slot
            mine = {origin: work for (uid, origin), work in self.work.items() if uid == job.uid}
            origins = {o for o, work in mine.items() if at in (work.included if has_run else work.instants)}
            origins = {
                o
                for o in origins
                if not has_run or ((mine[o].is_due or mine[o].turn == at) and (is_scheduled or o in job.slots))
            }
        if has_run:
            is_known = origins and at <= self.now
            self.check(is_known, "no run is for a slot that the job does not have", f"{job.name} {text(at)}")
            self.seen["a slot has moved"] += at not in origins
            self.seen["slots share a run"] += len(origins) > 1
        works = {origin: self.work[job.uid, origin] for origin in origins}
        sure = {o for o, work in works.items() if (work.turn or work.postponed or present) == at or len(works) == 1}
        sure = sure or {o for o, work in works.items() if work.turn is None}  # it stands for no other slot
        for origin in sure:
            works[origin].turn = works[origin].turn or at
        known = self.run_slots.get((job.family, at), RunSlot(frozenset(sure), frozenset()))
        self.run_slots[job.family, at] = RunSlot(known.sure & sure, known.maybe | origins)
        if not job.is_deleted:
            self._former_run_slots.discard((job.family, at))

    def run_slot(self, run: Run) -> RunSlot:
        return self.run_slots[run.job.family, run.slot]

    def is_done(self, job: Job, at: int) -> bool:
        origins = () if (job.family, at) in self._former_run_slots else self.run_slots[job.family, at].maybe
        return at in job.succeeded or (bool(origins) and all(self.work[job.uid, o].is_done for o in origins))

    def may_be_done(self, job: Job, at: int) -> bool:
        origins = self.run_slots[job.family, at].maybe
        return at in job.succeeded or any(self.work[job.uid, origin].may_be_done for origin in origins)

    def _of_same_slot(self, run: Run) -> list[Run]:
        origins, others = self.run_slot(run).maybe, [each for each in self.runs_of(run.job) if each is not run]
        return [each for each in others if each.slot == run.slot or (origins and origins <= self.run_slot(each).sure)]

    def runs_of(self, job: Job) -> list[Run]:
        return [run for run in self.live.values() if run.job is job]

    def attempt_begins(self, run_id: str, spec) -> None:
        run = self.live[run_id]
        self.note(f"    attempt of {run} on {spec.env['PEERCRON_NODE']}: {spec.task.argv[-1]}")
        if not run.has_begun:
            self._check_admission(run)
            run.has_begun = True
        self._check_task_and_host(run, spec.task.argv[-1], spec.env["PEERCRON_NODE"])
        self._check_inputs(run, spec)
        if not (run.request and run.request.is_advised):  # without --failed, a person asks for all shards again
            run.job.shards_done.discard((run.slot, spec.env.get("PEERCRON_SHARD_INDEX")))

    def _check_admission(self, run: Run) -> None:
        job = run.job
        self.check(not any(each.has_begun for each in self._of_same_slot(run)), "no slot has two live runs", run)
        if self.is_done(job, run.slot):
            self.check(run.repeats or run.slot in job.may_repeat, "no success is repeated unasked", run)
            self.seen["a success is repeated on request"] += 1
        run.repeats = run.repeats or run.slot in job.may_repeat
        job.may_repeat -= Counter([run.slot] * self.is_done(job, run.slot))
        # Rule 4 is for slots that only repairs hold up. This retry is part of a flow that is itself no repair.
        flow = [each for each in self.live.values() if each.job.family == job.family and each.slot == run.slot]
        joins_flow = not job.after and any(each.job.after and not each.is_repair for each in flow)
        if run.is_repair and job.table.get("overlap") != "allow" and (run.request.alone or not joins_flow):
            waiting = [each for each in self.runs_of(job) if each.request is None and not each.has_begun]
            self.check(
                not waiting, "a scheduled slot goes before the repairs", f"{run} is before {[*map(str, waiting)]}"
            )
        if run.request is not None and run.request.kind == "backfill":
            self.check(job.after or not job.is_paused, "a backfill waits while its job is paused", run)
            day = local(run.slot, job.table.get("timezone", "UTC")).date()
            self.check(is_included(job.table, self.calendars, day), "a backfill runs no excluded day", run)
            self.check(not run.request.is_cancelled, "a cancelled backfill starts nothing", run)

    def _check_task_and_host(self, run: Run, task: str, node: str) -> None:
        job = run.job
        follows_hosts = task == job.table["command"][-1] and "shards" not in job.table  # shards never did
        tables = [job.table] if follows_hosts else job.revisions
        hosts = {name for table in tables if table["command"][-1] == task for name in table["nodes"]}
        self.check(node in hosts, "an attempt has the task and the hosts of one revision", f"{run}: {task} on {node}")
        self.seen["an attempt runs an earlier task"] += task != job.table["command"][-1]

    def _check_inputs(self, run: Run, spec) -> None:
        run_slot, results = self.run_slot(run), json.loads(spec.results or "{}").values()
        for result in results:
            other = self.run_slots[result["family"], result["slot"]]
            is_own = result["family"] == run.job.family and (other is run_slot or other.maybe & run_slot.maybe)
            self.check(is_own, "no step sees two slots", f"{run} sees {result}")
        self.check(
            spec.params == run_slot.params, "a step keeps the params and results of its flow", f"{run}: {spec.params}"
        )
        ends = {each.job.uid: each.outcome for each in self.ended if each.slot == run.slot and each.has_begun}
        before = [uid for uid in run.job.after if ends.get(uid) == "succeeded"]  # only a success leaves a result
        if before and not spec.problem:
            self.check(len(results) >= len(before), "a step keeps the params and results of its flow", run)
        self.seen["a step gets results"] += bool(results)

    def attempt_succeeds(self, run_id: str, spec) -> str:
        """Return the result that the attempt leaves for later steps."""
        run = self.live[run_id]
        if shard := spec.env.get("PEERCRON_SHARD_INDEX"):
            is_advised = run.request is not None and run.request.is_advised and not run.repeats
            is_repeated = (run.slot, shard) in run.job.shards_done
            self.check(not (is_advised and is_repeated), "following report repeats no success", f"{run}: shard {shard}")
            run.job.shards_done.add((run.slot, shard))
        return json.dumps({"family": run.job.family, "slot": run.slot})

    def _end(self, row) -> Run:
        had_run = row.run_id in self.live
        run = self.live.pop(row.run_id, None) or self._new_run(row.run_id, row.job_uid, row.slot_ms, has_run=False)
        job, run_slot, run.outcome = run.job, self.run_slot(run), row.outcome
        self.note(f"    {row.outcome} {run} {row.reason!r}")
        self.seen[f"a {'run' if had_run else 'slot'} ends as {row.outcome}"] += 1
        if row.outcome == "succeeded":
            job.succeeded.add(run.slot)
            job.last_success[run.slot] = run
            is_former = (job.family, run.slot) in self._former_run_slots
            for origin in run_slot.maybe:
                self.work[job.uid, origin].may_be_done = True
                self.work[job.uid, origin].is_done |= origin in run_slot.sure and not is_former
            if run.repeats and not (run.request and run.request.alone):
                for step in self.jobs.values():
                    step.may_repeat += Counter([run.slot] * (job.uid in step.after))
        elif row.outcome in ("failed", "missed"):
            job.failed.add(run.slot)
        elif row.outcome == "cancelled" or job.is_paused or (self.request and self.request.kind == "cancel"):
            job.stopped.add(run.slot)
        elif run.request is None and not job.is_deleted:
            self._check_skip(run, had_run=had_run)
        self.ended.append(run)
        return run

    def _check_skip(self, run: Run, *, had_run: bool) -> None:
        """A scheduled slot that could run may be skipped only for other scheduled runs, or for runs by hand."""
        job = run.job
        if self.may_be_done(job, run.slot) or any(each.has_begun for each in self._of_same_slot(run)):
            return
        family = [each for each in self.jobs.values() if each.family == job.family]
        if job.after:
            before = [self.jobs[uid].last_success.get(run.slot) for uid in job.after]
            could_run = all(before) and not any(run.slot in each.stopped or each.is_deleted for each in family)
        else:
            slots = [job.slots.get(origin) for origin in self.run_slot(run).sure]
            is_first = all(self.work[job.uid, origin].turn == run.slot for origin in self.run_slot(run).sure)
            could_run = had_run or (
                self.now - run.slot <= JITTER_MAX and is_first and any(slot and slot.runs for slot in slots)
            )
        others = [each for each in self.live.values() if not each.is_repair and each.job in family]
        own = [each for each in others if each.job is job]
        may_wait = [each for each in own if not each.has_begun or "retry" in job.table]
        has_right = {"forbid": own, "replace": own, "queue_one": may_wait}
        is_fair = has_right.get(job.table["overlap"]) or (others and job.table.get("flow") == {"overlap": "forbid"})
        self.check(is_fair or not could_run, "a repair costs no scheduled slot", f"{run} is skipped")

    def _check_problems(self, state, ended: list[Run]) -> None:
        problems = [problem for problem in state.problems.values() if problem.kind in UNDONE]
        now_open = {(str(problem.kind), state.job_uids[problem.subject]): problem.run_id for problem in problems}
        for kind, uid in self._problems.keys() - now_open.keys():
            job = self.jobs[uid]
            if kind in ("flow", "unfinished"):  # these end with their flow, which can be long after the success
                runs = [run for run in self.ended[self._problems[kind, uid] :] if run.job.family == job.family]
            else:
                runs = [run for run in ended if run.job is job]
            has_success = any(self.may_be_done(run.job, run.slot) for run in runs)
            is_wanted = self.request is not None and self.request.kind in ("pause", "delete")
            self.check(
                has_success or is_wanted,
                "no problem ends without a success, a pause or a deletion",
                f"{kind} of {self.jobs[uid].name}",
            )
        known = self._problems
        self._problems = {key: known[key] if key in known else self._opened_at(run) for key, run in now_open.items()}

    def _opened_at(self, run_id: str) -> int:
        """A flow's problem opens with its end. The step may have succeeded between its failure and that end."""
        failed = None
        for number, run in enumerate(self.ended):
            if run.id == run_id:
                failed = run
            elif failed is not None and run.job is failed.job and run.outcome == "succeeded":
                return number
        return len(self.ended)

    # At the end, when nothing fails any more.

    def last_due_instant(self) -> int:
        """Return the time by which each slot that is due now must have its entry."""
        for job in self.jobs.values():
            if not job.is_deleted:
                self._note_due_slots(job)
        instants = [max(work.instants) for work in self.work.values() if work.is_due and work.turn is None]
        return max([self.now, *instants]) + JITTER_MAX

    def check_entries(self, job: Job, entries: list[int]) -> None:
        for (uid, origin), work in self.work.items():
            if uid == job.uid and work.is_due:
                self.check(
                    work.instants & set(entries), "each slot that was due has an entry", f"{job.name} {text(origin)}"
                )

    def beyond_repair(self) -> set[str]:
        """Return the families with a run whose shards the cluster may have forgotten. No request is safe for it."""
        found = set()
        for job in self.jobs.values():
            runs = [run for run in self.ended if run.job is job and run.has_begun and "shards" in job.table]
            if any(not self.is_done(job, run.slot) for run in runs[:-RUNS_KEPT]):
                found.add(job.family)
        return found

    def undone(self) -> list[str]:
        """Return the slots that failed or were missed and have not succeeded since, and flows that have not ended."""
        found, excused = [], self.beyond_repair()
        for job in [job for job in self.jobs.values() if job.family not in excused]:
            family = [each for each in self.jobs.values() if each.family == job.family]
            begun = {at for uid in job.after for at in self.jobs[uid].succeeded}
            for at in job.failed | (begun - {at for each in family for at in each.stopped}):
                is_gone = job.is_deleted or any(
                    each.is_deleted and at in each.succeeded | each.failed for each in family
                )
                if not (is_gone or self.run_slots[job.family, at].by_hand or self.may_be_done(job, at)):
                    found.append(f"{job.name} {text(at)}")
        return found
