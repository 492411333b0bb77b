"""The model of accepted work. It knows what senders were told and what attempts have seen, and never asks the code.

1. An attempt has exactly the input that was sent, and the results of the steps before it.
2. Work that was accepted has run with its input, or is an open problem. Each failure is a problem when it happens.
   Work stays one until the repairs that `report` names have got it done. But a later success ends the problem of a job
   outside flows that was started by hand or by a file, or whose failed run is no longer among the kept ones.
3. Work that was refused never runs. A sender is refused only beyond a limit.
4. Work begins in the order in which it was accepted, and no success is repeated.
5. A call without retries that a stop has ended does not start again by itself.
"""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from tests.repairs.model import Judge

EXACT_INPUT = "an attempt has its exact input"
DONE_OR_PROBLEM = "accepted work is done, or is an open problem"
HEARD = "a failure is a problem when it happens"
REPAIRABLE = "the repairs of report get the work done"
ONLY_AT_LIMITS = "a sender is refused only beyond a limit"
NEVER_RUNS = "refused work never runs"
IN_ORDER = "work begins in its order"
ONCE = "no success is repeated"
ONE_RUN = "a call without retries starts once"

#: The limits of docs/reference/limits.md, in bytes.
PARAMS_BYTES, RESULT_BYTES, ITEM_BYTES = 16 << 10, 16 << 10, 100 << 10
RUNS_KEPT = 20
#: Linux starts no program with a longer variable.
VARIABLE_BYTES = 128 << 10
#: The sources whose work comes as an item, and those whose steps get its fields as params.
QUEUED, WITH_PARAMS = ("call", "item"), ("call", "event", "webhook", "request")


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


@dataclass
class Work:
    number: int
    #: The jobs that must succeed for it, in their order. The first is named like its source.
    jobs: list[str]
    text: str = ""
    #: Job -> the size of the result that it tries to leave.
    result_bytes: dict[str, int] = field(default_factory=dict)
    has_one_run: bool = False
    is_refused: bool = False
    #: How many runs its first job had ended when that failed for it. 0: it has not failed.
    failed_at: int = 0
    begun: Counter[str] = field(default_factory=Counter)
    done: set[str] = field(default_factory=set)
    #: Job -> the folder in the result of its success.
    folders: dict[str, str] = field(default_factory=dict)

    @property
    def source(self) -> str:
        return self.jobs[0]

    def __repr__(self) -> str:
        return f"{self.source} {self.number} ({len(self.text)} bytes; done: {sorted(self.done)})"


class AcceptedWork(Judge):
    def __init__(self, now: int) -> None:
        super().__init__(now)
        self.work: dict[int, Work] = {}
        self.live: dict[str, object] = {}
        #: True: people have mended the jobs, and repair the work.
        self.is_repairing = False
        #: The watched path. Its job first moves the file away.
        self.path = Path()
        self._of_run: dict[str, Work] = {}
        self._file_of_slot: dict[int, Work] = {}
        self._ended: Counter[str] = Counter()
        self._last_begun: dict[str, int] = {}

    def new_work(self, jobs: list[str], **facts) -> Work:
        number = len(self.work) + 1
        self.work[number] = Work(number, jobs, **facts)
        return self.work[number]

    def undone(self) -> list[Work]:
        return [each for each in self.work.values() if not each.is_refused and each.done != set(each.jobs)]

    def owed(self) -> list[Work]:
        """Return the undone work that must still be a problem."""
        return [each for each in self.undone() if not self._may_be_over(each)]

    def _may_be_over(self, work: Work) -> bool:
        needed = 1 if work.source in ("request", "file") else RUNS_KEPT
        return len(work.jobs) == 1 and 0 < work.failed_at <= self._ended[work.source] - needed

    def observe(self, state, rows) -> None:
        self.live = state.runs
        for row in rows:
            self.seen[f"a run is {row.outcome}"] += 1
            job, work = row.job_key.partition("/")[2], self._of_run.get(row.run_id)
            self._ended[job] += 1
            if row.outcome == "failed" and work is not None and job == work.source and job not in QUEUED:
                work.failed_at = self._ended[job]
                self.check(any(each.subject == row.job_key for each in state.problems.values()), HEARD, work)
            if row.outcome != "succeeded":
                self.note(f"    {row.job_key} {row.run_id}, {work}: {row.outcome} {row.reason}")

    def attempt_begins(self, run_id: str, spec) -> None:
        if spec.problem:  # its node starts nothing
            return
        job = spec.job_key.partition("/")[2]
        longest = max(len(f"{name}={value}".encode()) for name, value in spec.env.items())
        self.check(longest < VARIABLE_BYTES, EXACT_INPUT, f"{run_id} has a variable of {longest} bytes")
        work = self._of_run[run_id] = self._of_step(job, spec) if "_" in job else self._of_first_job(job, spec)
        self.check(not work.is_refused, NEVER_RUNS, work)
        self.check(job not in work.done, ONCE, f"{job} runs again for {work}")
        if job == work.source and work.begun[job]:
            self.check(self.is_repairing or not work.has_one_run, ONE_RUN, work)
        elif job == work.source and job not in QUEUED and not self.is_repairing:
            self.check(self._last_begun.get(job, 0) < work.number, IN_ORDER, work)
            self._last_begun[job] = work.number
        work.begun[job] += 1

    def _of_first_job(self, job: str, spec) -> Work:
        if job == "at":
            return next(each for each in self.work.values() if each.source == job)
        if job == "file":
            if spec.slot_ms not in self._file_of_slot:  # a further attempt or a repair finds the moved file
                self._file_of_slot[spec.slot_ms] = self._take_file(spec)
            return self._file_of_slot[spec.slot_ms]
        given = json.loads(spec.env.get("PEERCRON_ITEM", "{}")) if job in QUEUED else _params(spec)
        if job == "webhook":
            self.check(json.loads(spec.payload or "{}").get("text") == given.get("text"), EXACT_INPUT, spec.run_id)
        return self._with_input(given, spec)

    def _take_file(self, spec) -> Work:
        self.check(self.path.exists(), EXACT_INPUT, f"{spec.run_id} finds no file")
        number, _, text = self.path.read_text().partition("\n")
        self.path.unlink()
        return self._with_input({"number": number, "text": text}, spec)

    def _with_input(self, given: dict, spec) -> Work:
        work = self.work.get(int(given.get("number") or 0))
        self.check(work and given.get("text") == work.text, EXACT_INPUT, f"{spec.run_id} has {given!s:.80} of {work}")
        return work

    def _of_step(self, job: str, spec) -> Work:
        source = job.partition("_")[0]
        work = self.work.get(int(spec.env.get(f"PEERCRON_FROM_{source.upper()}_NUMBER", 0)))
        self.check(work, EXACT_INPUT, f"{spec.run_id} of {job} lacks the result of {source}")
        for earlier in work.jobs[: work.jobs.index(job)]:
            folder = spec.env.get(f"PEERCRON_FROM_{earlier.upper()}_DIR")
            self.check(folder and folder == work.folders.get(earlier), EXACT_INPUT, f"{job} of {work}: {folder!r:.80}")
        if source in WITH_PARAMS:
            self.check(self._with_input(_params(spec), spec) is work, EXACT_INPUT, f"{job} mixes {work} with another")
        return work

    def result_of(self, spec) -> bytes:
        """Return what an attempt that exits with 0 has written into its result file."""
        work, job = self._of_run[spec.run_id], spec.job_key.partition("/")[2]
        size = 0 if self.is_repairing else work.result_bytes.get(job, 0)
        work.folders[job] = "d" * max(1, size - len(compact({"number": work.number, "dir": ""})))
        return compact({"number": work.number, "dir": work.folders[job]}).encode()

    def run_succeeds(self, spec) -> None:
        self._of_run[spec.run_id].done.add(spec.job_key.partition("/")[2])

    def check_report(self, report: dict) -> None:
        """Check the report of a cluster that is at rest."""
        wrong = {row["name"].partition("/")[2].removesuffix(".dead") for row in report["troubles"] if row["wrong"]}
        for work in self.owed():
            self.check(report["wrong"] and wrong & set(work.jobs), DONE_OR_PROBLEM, f"{work}: {report['troubles']}")
            self.seen[f"undone work of {work.source} is a problem"] += 1


def _params(spec) -> dict[str, str | None]:
    return {name: spec.env.get(f"PEERCRON_PARAM_{name.upper()}") for name in ("number", "text")}
