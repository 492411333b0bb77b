"""Statistics: counters for metrics. No decision depends on these counters.

The counters are not replicated. Each member counts the events of the commands that it has applied since it started.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final

from peercron.core.histogram import Histogram
from peercron.core.limits import COUNTED_JOBS_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.leases import Lease
from peercron.core.model.runs import Attempt, Run
from peercron.core.reasons import first_code
from peercron.core.reasons.texts_of_0_2 import LEVEL_2_LABELS

#: Label that stands for all jobs without statistics of their own.
OTHER: Final = ("", "other")
#: Outcomes of runs.
ENDS: Final = frozenset({"succeeded", "failed", "timed_out", "cancelled", "lost"})
#: Outcomes of slots that got no run.
WITHOUT_RUN: Final = frozenset({"skipped", "missed"})
_COUNTED_STEPS: Final = ENDS | WITHOUT_RUN | {"created"}

#: Values of the metric label `reason`, by reason code. The codes say why a slot got no run. A code that is not listed
#: gets the label `other`.
LABEL_BY_CODE: Final[dict[str, str]] = {
    "job_paused": "job_paused",
    "cluster_paused": "cluster_paused",
    "last_slot_in_pause": "cluster_paused",
    "no_leader": "no_leader",
    "guard_not_now": "guard",
    "missed_waiting": "misfire",
    "overlap": "overlap",
    "overlap_waiting": "overlap",
    "flow_overlap": "overlap",
    "max_instances": "overlap",
    "live_flows_max": "overlap",
    "calendar_excluded": "calendar",
    "calendar_not_included": "calendar",
    "calendar_cannot_move": "calendar",
    "due_at_edit": "misfire",
    "calendar_had_turn": "calendar",
    "misfire_window": "misfire",
    "already_past": "misfire",
    "misfire_latest": "misfire",
    "misfire_earliest": "misfire",
    "misfire_max": "misfire",
    "misfire_skip": "misfire",
    "gap_too_long": "misfire",
    "upstream": "upstream",
    "upstream_since": "upstream",
    "slice_over": "slice",
    "slice_too_short": "slice",
    "slices_refused": "slice",
    "node_down": "node_down",
    "node_unknown": "node_down",
    "overlap_on_node": "overlap",
}
REASON_OTHER: Final = "other"
#: All values of the metric label `reason`.
REASON_LABELS: Final = (
    *dict.fromkeys((*LABEL_BY_CODE.values(), *(label for _, label in LEVEL_2_LABELS))),
    REASON_OTHER,
)

#: Upper limits of the buckets in the histograms.
LATENESS_MS: Final = (10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000, 300_000, 3_600_000)
DURATION_MS: Final = (50, 250, 1_000, 5_000, 15_000, 60_000, 300_000, 900_000, 3_600_000, 14_400_000)


class Statistics:
    """Counters of what has happened since the member started.

    The class also tracks the paused jobs and the number of leases of each kind, because finding them in the state would
    be slow.
    """

    def __init__(self) -> None:
        #: (namespace, job) -> outcome -> number of runs. At most COUNTED_JOBS_MAX jobs have an entry. The runs of all
        #: further jobs are counted together as OTHER.
        self.runs: dict[tuple[str, str], Counter[str]] = {}
        #: Origin of a run -> number of runs. The origin is "schedule", "event" or "hand" (started manually).
        self.created: Counter[str] = Counter()
        #: (skipped or missed, label of the reason) -> number of slots.
        self.slots_without_run: Counter[tuple[str, str]] = Counter()
        #: Outcome -> number of attempts with this outcome.
        self.attempts: Counter[str] = Counter()
        #: Outcome of an attempt -> number of retries after such an attempt.
        self.retries: Counter[str] = Counter()
        #: Answer of `queries.attempts.repeated_runs.is_repeated` -> number of ended runs.
        self.repeated: Counter[bool | None] = Counter()
        #: (`Event.kind`, `Event.what`) -> number of events.
        self.events: Counter[tuple[str, str]] = Counter()
        #: How late the first attempts of scheduled runs have started.
        self.lateness_ms: Histogram = Histogram(LATENESS_MS)
        #: How long attempts have taken.
        self.duration_ms: Histogram = Histogram(DURATION_MS)
        #: Keys of the paused jobs.
        self.paused: dict[str, None] = {}
        #: Number of leases of each kind.
        self.leases: Counter[str] = Counter()

    def recount(self, jobs: Iterable[Job], leases: Iterable[Lease]) -> None:
        """Recompute `paused` and `leases`. Call this after the whole state was replaced."""
        self.paused = {job.key: None for job in jobs if job.paused}
        self.leases = Counter(lease.kind.value for lease in leases)

    def count_event(self, kind: str, what: str, name: str, facts: Mapping[str, str | int]) -> None:
        self.events[kind, what] += 1
        if kind == "run" and what in _COUNTED_STEPS:
            self._run(what, name, facts)
        elif kind == "job":
            self._job(what, name)

    def started(self, run: Run, attempt: Attempt, due_ms: int) -> None:
        """Record how late an attempt has started, if it is the first attempt of a scheduled run."""
        if attempt.n == 1 and attempt.started_ms is not None and has_instant(run):
            self.lateness_ms.observe(max(0, attempt.started_ms - due_ms))

    def ended(self, attempt: Attempt) -> None:
        self.attempts[str(attempt.state)] += 1
        if attempt.started_ms is not None and attempt.finished_ms is not None:
            self.duration_ms.observe(max(0, attempt.finished_ms - attempt.started_ms))

    def retried(self, ended: Attempt) -> None:
        """Count a retry. `ended`: the attempt before the retry."""
        self.retries[ended.state.value] += 1

    def moved(self, old: str, new: str) -> None:
        """Let the statistics of a job follow it to its new key."""
        if old in self.paused:
            self.paused[new] = self.paused.pop(old)
        if (runs := self.runs.pop(_split(old), None)) is not None:
            self.runs.setdefault(_split(new), Counter()).update(runs)

    def leased(self, lease: Lease, more: int) -> None:
        """Count a lease that has begun (`more` = 1) or ended (`more` = -1)."""
        self.leases[lease.kind.value] += more

    def _run(self, what: str, name: str, facts: Mapping[str, str | int]) -> None:
        if "#" in str(facts["run"]):
            return  # count the whole run, not its shards
        if what in WITHOUT_RUN:
            self.slots_without_run[what, label_for(str(facts["reason"]))] += 1
        elif what in ENDS:
            job = self._job_label(name)
            if job not in self.runs:
                self.runs[job] = Counter()
            self.runs[job][what] += 1
        elif what == "created":
            self.created[str(facts["by"]) if facts["by"] in ("hand", "schedule") else "event"] += 1

    def _job(self, what: str, name: str) -> None:
        if what == "paused":
            self.paused[name] = None
        elif what in ("resumed", "deleted"):
            self.paused.pop(name, None)
        if what == "deleted":
            self.runs.pop(_split(name), None)  # to make room for the statistics of another job

    def _job_label(self, name: str) -> tuple[str, str]:
        """Return the label under which the runs of a job are counted."""
        key = _split(name)
        return key if key in self.runs or len(self.runs) - (OTHER in self.runs) < COUNTED_JOBS_MAX else OTHER


def has_instant(run: Run) -> bool:
    """Return whether a schedule created the run. The id of such a run ends with its slot (see `apply.slots.ledger`)."""
    return not run.manual and run.id.rpartition("/")[2][:1].isdigit()


def label_for(reason: str) -> str:
    """Return the metric label for the reason why a slot got no run.

    If several reasons are combined, the first one decides. A reason in the format of release 0.2.0 is a sentence
    without a code. Its label is found by searching the sentence for known phrases.

    >>> from peercron.core.reasons import coded
    >>> label_for(coded("overlap", "a/1", "forbid", 1))
    'overlap'
    """
    code = first_code(reason)
    if code:
        return LABEL_BY_CODE.get(code, REASON_OTHER)
    return next((label for part, label in LEVEL_2_LABELS if part in reason), REASON_OTHER)


def _split(key: str) -> tuple[str, str]:
    namespace, _, name = key.partition("/")
    return namespace, name
