"""The rules of repairs for jobs that two repositories define. They go on from those of `tests.repairs.model`.

9. Applying an earlier commit gives the earlier behaviour. A pruned job returns with its ledger, revisions and pause.
   A pause from a file ends with its key, and a pause by hand stays.
10. One owner never overwrites another without the option, unless only the owner changes.
11. An attempt has the task and the defaults of one revision. Given params stay, and steps see those of their first job.
12. A backfill follows edits: it runs no day that was excluded meanwhile, and adds new steps without repeating others.
"""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import dataclass, field

from tests.repairs.manual_slots import DAY, HOUR, slots_of, text
from tests.repairs.model import Judge
from tests.repairs.repositories.commits import Commit, definition, repository_of

#: A deleted job can return for so long; see docs/git.md.
RETURN_WITHIN = 30 * DAY


@dataclass(eq=False)
class Job:
    owner: str
    #: The last one is current.
    revisions: list[dict] = field(default_factory=list)
    #: "file", "hand", or "" if the job is not paused.
    pause: str = ""
    deleted_at: int = 0
    #: The number of the `apply` that has given it its owner.
    handover: int = 0
    earlier_owners: frozenset[str] = frozenset()
    #: The owners that have lost it, and have not applied all their files without it since.
    former_owners: set[str] = field(default_factory=set)
    #: The slots that have succeeded. For the consumer of a queue: its items.
    done: set[int | str] = field(default_factory=set)
    #: Slot -> the params of its last attempt.
    ran_with: dict[int, dict] = field(default_factory=dict)
    #: Instant of a run by hand -> the params that were typed.
    typed: dict[int, dict] = field(default_factory=dict)

    @property
    def table(self) -> dict:
        return self.revisions[-1]

    @property
    def name(self) -> str:
        return self.table["name"]

    @property
    def repository(self) -> str:
        return repository_of(self.owner)

    def revise(self, table: dict) -> None:
        self.revisions += [table] if self.revisions[-1:] != [table] else []

    def pause_after(self, table: dict) -> str:
        return "hand" if self.pause == "hand" else "file" if table.get("paused") else ""


@dataclass
class Run:
    id: str
    job: Job
    slot: int
    is_backfill: bool
    has_begun: bool = False
    outcome: str = ""

    def __str__(self) -> str:
        return f"{self.job.name} {text(self.slot)} ({self.id})"


def _task(table: dict) -> object:
    return table["command"], table.get("params", {})


class Model(Judge):
    def __init__(self, now: int) -> None:
        super().__init__(now)
        self.jobs: dict[str, Job] = {}
        #: By owner and name.
        self.deleted: dict[tuple[str, str], Job] = {}
        self.applies = 0
        self.closed: tuple[str, ...] = ()
        self.owner_of_closed = ""
        self.live: dict[str, Run] = {}
        self.ended: list[Run] = []
        #: Whether the cluster is answering the request for a backfill.
        self.is_backfill = False
        self.deliveries: Counter[str] = Counter()
        self._by_uid: dict[str, Job] = {}

    # These methods say what applying a commit does.

    def overwritten(self, commit: Commit) -> list[str]:
        """Return the jobs and calendars of the other owner that the commit would change."""
        is_changed = (
            commit.closed not in ((), self.closed) and not commit.if_missing and bool(commit.owner or commit.jobs)
        )
        names = ["closed"] if is_changed and self.owner_of_closed not in ("", commit.owner) else []
        for name, table in commit.jobs.items():
            job = self.jobs.get(name)
            if job is not None and job.owner not in ("", commit.owner):
                is_equal = job.table == definition(table) and job.pause == job.pause_after(table)
                names += [] if is_equal else [name]
        return names

    def moves(self, commit: Commit) -> dict[str, Job]:
        """Return the jobs that the commit renames, by their new names."""
        found = {name: self.jobs.get(table.get("moved_from")) for name, table in commit.jobs.items()}
        for job in [job for job in self.jobs.values() if job.name not in commit.jobs]:  # the revert of a rename
            for then in [then for then in job.revisions if then["name"] in commit.jobs.keys() - self.jobs.keys()]:
                found |= {then["name"]: job} if then["command"] == commit.jobs[then["name"]]["command"] else {}
        return {name: job for name, job in found.items() if job is not None and self._may_move(commit, job, name)}

    def _may_move(self, commit: Commit, job: Job, name: str) -> bool:
        is_free = not job.owner and "moved_from" in commit.jobs[name] and name not in self.jobs
        return job.owner == commit.owner or (is_free and not self.can_return(commit.owner, name))

    def pruned(self, commit: Commit) -> list[Job]:
        own = [job for job in self.jobs.values() if job.owner == commit.owner]
        return [job for job in own if job.name not in commit.jobs and job not in self.moves(commit).values()]

    def left_running(self, commit: Commit, *, prune: bool, take_over: bool) -> list[Job]:
        """Return the jobs for which the commit needs --keep."""
        moves, owners = self.moves(commit), {commit.owner}
        absent = [job for job in self.jobs.values() if job.name not in commit.jobs and job not in moves.values()]
        new = [_task(table) for name, table in commit.jobs.items() if name not in (*self.jobs, *moves)]
        owners |= {job.owner for job in self.jobs.values() if job.name in commit.jobs and not take_over}
        twins = [job for job in absent if _task(job.table) in new and (job.owner in owners or not commit.owner)]
        own = self.pruned(commit) if commit.owner else []
        return [job for job in twins if job not in own] + ([] if prune else own)

    def apply(self, commit: Commit, *, prune: bool, take_over: bool, staying: set[str]) -> None:
        """`staying`: the jobs of the commit that stay with another owner."""
        taken = {name: table for name, table in commit.jobs.items() if name not in staying}
        self.applies += 1
        self._apply_calendar(commit._replace(jobs=taken), take_over=take_over)
        for job in self.jobs.values() if prune or (taken and not commit.owner) else ():
            job.former_owners -= set() if job.name in commit.jobs else {commit.owner}
        for job in self.pruned(commit) if prune else ():
            self.delete(job)
        for name, job in self.moves(commit).items():
            self.jobs[name] = self.jobs.pop(job.name)
            self.seen["a file renames a job" if "moved_from" in commit.jobs[name] else "a rename is reverted"] += 1
        for name, table in taken.items():
            job = self.jobs[name] = self.jobs.get(name) or self._returning(commit.owner, name) or Job(commit.owner)
            self.seen["only the owner changes"] += job.owner != commit.owner and not take_over
            self.seen["moved_from names a job of the other owner"] += table.get("moved_from") in self.jobs
            self.seen["a pause ends with its key"] += job.pause == "file" and "paused" not in table
            self.seen["a pause by hand meets paused = false"] += job.pause == "hand" and table.get("paused") is False
            if job.owner != commit.owner:
                job.former_owners = (job.former_owners | {job.owner}) - {commit.owner}
                job.handover, job.earlier_owners = self.applies, job.earlier_owners | {job.owner}
            job.owner, job.pause = commit.owner, job.pause_after(table)
            job.revise(definition(table))

    def _apply_calendar(self, commit: Commit, *, take_over: bool) -> None:
        if not commit.closed or commit.if_missing:
            return
        losers = {job.owner for name, job in self.jobs.items() if name in commit.jobs}
        is_taken = commit.closed != self.closed or take_over or self.owner_of_closed in ("", *losers)
        if is_taken and (commit.owner or commit.jobs or take_over):
            self.owner_of_closed = commit.owner
        self.closed = commit.closed

    def delete(self, job: Job) -> None:
        self.deleted[job.owner, job.name], job.deleted_at = self.jobs.pop(job.name), self.now

    def can_return(self, owner: str, name: str) -> bool:
        return (job := self.deleted.get((owner, name))) is not None and self.now - job.deleted_at <= RETURN_WITHIN

    def _returning(self, owner: str, name: str) -> Job | None:
        if not self.can_return(owner, name):
            return None
        job = self.deleted.pop((owner, name))
        self.seen["a job returns with successes"] += bool(job.done)
        self.seen["a job returns with its pause"] += job.pause == "hand"
        return job

    def check_export(self, exported: dict) -> None:
        """Compare the cluster's jobs and calendar with those that the commits have given it."""
        tables = {table["name"]: table for table in exported["jobs"]}
        owners = {name: table.get("owner", exported.get("owner", "")) for name, table in tables.items()}
        wanted = {name: job.owner for name, job in self.jobs.items()}
        self.check(owners == wanted, "each job has its owner", f"{owners} instead of {wanted}")
        for name, job in self.jobs.items():
            is_equal = all(tables[name].get(key) == job.table.get(key) for key in ("command", "params", "after"))
            self.check(is_equal, "the cluster has what was applied", tables[name])
            statement = "a pause by hand stays" if job.pause == "hand" else "a pause from a file follows its key"
            self.check(tables[name].get("paused", False) == bool(job.pause), statement, name)
        days = [day for calendar in exported.get("calendars", ()) for day in calendar["days"]]
        self.check(days == [*self.closed], "the cluster has what was applied", days)

    def slots(self, job: Job, first: int, last: int) -> list[int]:
        """Return the slots that the job has now, from `first` to `last`."""
        found = slots_of(job.table, {"closed": [*self.closed]}, first - DAY, last)
        return [slot.at for slot in found.values() if slot.runs and first <= slot.at]

    def first_job(self, job: Job) -> Job:
        """Return the job that begins the flow. A join begins one of its own."""
        after = job.table.get("after", ())
        return self.first_job(self.jobs[after[0]]) if len(after) == 1 else job

    # These methods check the runs of the cluster.

    def observe(self, state, rows) -> None:
        for uid in state.jobs.keys() - self._by_uid.keys():
            self._by_uid[uid] = self.jobs[state.jobs[uid].definition.name]
        for row in rows:
            run = self.live.pop(row.run_id, None) or Run(row.run_id, self._by_uid[row.job_uid], row.slot_ms, False)
            run.outcome = row.outcome
            self.note(f"    {row.outcome} {run} {row.reason!r}")
            self.ended.append(run)
            is_excluded = (
                run.is_backfill and "schedule" in run.job.table and not self.slots(run.job, run.slot, run.slot)
            )
            self.seen["a waiting slot is excluded"] += is_excluded and row.outcome == "skipped"
        for run in state.runs.values():
            if run.id not in self.live:
                self.live[run.id] = Run(run.id, self._by_uid[run.job_uid], run.slot_ms, self.is_backfill)
                self.note(f"    created {self.live[run.id]}")

    def attempt_begins(self, run_id: str, spec) -> None:
        run = self.live[run_id]
        job, work = run.job, self._work(run, spec)
        self.note(f"    attempt of {run}: {spec.task.argv[-1]} {spec.params}")
        self.check(self.jobs.get(job.name) is job, "a pruned job starts nothing", run)
        self.check(work not in job.done, "no success is repeated unasked", run)
        if work != run.slot:
            self.deliveries[work] += not run.has_begun
            self.seen["a job takes an item"] += 1
        elif not run.has_begun:
            others = [each for each in self.live.values() if each.job is job and each.slot == run.slot]
            self.check(not any(each.has_begun for each in others), "no slot has two live runs", run)
            if run.is_backfill and "schedule" in job.table:
                self.check(self.slots(job, run.slot, run.slot), "a backfill runs no excluded day", run)
                self.check(not job.pause, "a backfill waits while its job is paused", run)
        self._check_params(run, spec)
        self._check_upstream(run, spec)
        run.has_begun = True

    def _work(self, run: Run, spec) -> int | str:
        is_consumer = "queue" in run.job.table and "mode" not in run.job.table
        return json.loads(spec.env["PEERCRON_ITEM"]) if is_consumer else run.slot

    def _check_params(self, run: Run, spec) -> None:
        job, first, params = run.job, self.first_job(run.job), dict(spec.params)
        typed, inherited = first.typed.get(run.slot, {}), {} if first is job else first.ran_with.get(run.slot, {})
        self.check(typed.items() <= params.items(), "given params stay", f"{run}: {params}")
        tables = job.revisions if run.has_begun else [job.table]
        defaults = [table.get("params", {}) for table in tables if table["command"][-1] == spec.task.argv[-1]]
        inherits = first is not job and defaults and not any(defaults)
        self.check(
            params in [inherited | each | typed for each in defaults],
            "a step sees the params of its first job" if inherits else "task and defaults are of one revision",
            f"{run}: {spec.task.argv[-1]} {params}",
        )
        self.seen["a step inherits a default"] += bool(inherits and inherited and not typed)
        self.seen["a repair has a new default"] += job.ran_with.get(run.slot, params) != params
        self.seen["a repair has given params"] += bool(typed) and not run.has_begun and run.slot in job.ran_with
        job.ran_with[run.slot] = params

    def _check_upstream(self, run: Run, spec) -> None:
        after = run.job.table.get("after", ())
        for name in after:
            is_done = any(abs(slot - run.slot) < HOUR for slot in self.jobs[name].done)
            self.check(is_done, "a step runs after the successes of its night", f"{run} lacks {name}")
        for result in json.loads(spec.results or "{}").values():
            self.check(abs(result["slot"] - run.slot) < HOUR, "no step sees two slots", f"{run} sees {result}")
        self.seen["a join runs"] += len(after) > 1

    def attempt_succeeds(self, run_id: str, spec) -> str:
        run = self.live[run_id]
        run.job.done.add(self._work(run, spec))
        return json.dumps({"slot": run.slot})
