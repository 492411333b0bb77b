"""The job, which records its own start and end, and the comparison of two records.

A line has `start` or `end`, the job, the run, and the time. A run ends with `/` and its slot in milliseconds.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

#: Arguments: the record, the job's name, and its seconds. cron names no slot, so the minute of the start counts.
SCRIPT: Final = """\
now=$(date +%s.%N)
run=${PEERCRON_RUN_ID:-cron/$(((${now%.*} - CRON_BEHIND_S) / 60 * 60 + CRON_BEHIND_S))000}
echo "start $2 $run $now" >> "$1"
sleep "$3" && echo "end $2 $run $(date +%s.%N)" >> "$1"
"""


@dataclass(slots=True)
class Run:
    """All starts and ends of one job for one slot, in seconds after the slot."""

    starts_s: list[float] = field(default_factory=list)
    ends_s: list[float] = field(default_factory=list)


def read(record: Path, slot_s: int) -> dict[str, Run]:
    """Return job -> its run for this slot."""
    runs: defaultdict[str, Run] = defaultdict(Run)
    for line in record.read_text(encoding="utf-8").splitlines():
        event, job, run, at_s = line.split()
        if int(run.rpartition("/")[2]) == slot_s * 1000:
            (runs[job].starts_s if event == "start" else runs[job].ends_s).append(float(at_s) - slot_s)
    return dict(runs)


@dataclass(frozen=True, slots=True)
class Comparison:
    """The runs of one slot under both schedulers.

    >>> done = Run([0], [1])
    >>> both = Comparison(dict.fromkeys("abcd", done), {"a": done, "b": Run([0, 2], [3]), "c": Run([0])})
    >>> both.unfinished, both.repeated
    (['c', 'd'], ['b'])
    """

    cron: dict[str, Run]
    peercron: dict[str, Run]

    @property
    def finished_by_cron(self) -> list[str]:
        return [job for job, run in self.cron.items() if run.ends_s]

    @property
    def unfinished(self) -> list[str]:
        return [job for job in self.finished_by_cron if not self.peercron.get(job, Run()).ends_s]

    @property
    def repeated(self) -> list[str]:
        return [job for job, run in self.peercron.items() if len(run.starts_s) > 1]
