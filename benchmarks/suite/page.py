"""Turns the results of a run into docs/benchmarks.md. The texts say what was measured, and never how it came out."""

from __future__ import annotations

import math
import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from statistics import median
from typing import Any, Final

from benchmarks.suite.results import Result
from benchmarks.support.cluster import BenchmarkFailed
from benchmarks.support.report import percentile

#: Name of a measurement -> what its program has handed over.
Figures = Mapping[str, Any]

README_BEGIN: Final = "<!-- figures of `python -m benchmarks` -->"
README_END: Final = "<!-- end of the figures -->"
SIGNALS: Final = {"KILL": "is killed", "TERM": "shuts down cleanly", "STOP": "hangs"}
KINDS: Final = {"http": "HTTP calls", "command": "commands"}
TROUBLES: Final = {
    "short-pauses": "the host freezes three times for up to 3 s",
    "long-pause": "the host freezes for up to 20 s",
    "slow-syncs": "a slow disk: a sync takes up to 5 s",
    "cut": "no network for 10 s",
    "cpu-limit": "a tenth of a core, shared with busy processes, for 20 s",
    "no-bytes": "a full disk for 15 s",
    "no-inodes": "no free inode for 15 s",
    "no-bytes-long": "a full disk for 5 min",
    "no-inodes-long": "no free inode for 5 min",
    "busy-loops": "60 busy loops for a minute",
}
LOADS: Final = {
    "http-put": "puts over HTTP",
    "client-put": "puts of the Python client",
    "client-lock": "lock and unlock of the Python client",
}
#: The figures of `benchmarks.scale.workers` that the page has.
WORKER_ROWS: Final = {
    "idle: leader, % of a core": "idle leader, % of a core",
    "idle: other follower, % of a core": "busier idle follower, % of a core",
    "idle: largest voter, MiB resident": "largest voter, MiB resident",
    "idle: real worker and guardian, MiB RSS": "idle worker with its guardian, MiB resident",
    "short run has ended, s": "a short run has ended on all workers, s",
    "short run has ended, CPU s": "the same, CPU s",
    "follower is killed: all are back, s": "a follower is killed: all workers are back, s",
    "follower is killed: all are back, CPU s": "the same, CPU s",
    "follower is killed: attempts ended": "the same, attempts ended",
    "leader is killed: all are back, s": "the leader is killed: all workers are back, s",
    "leader is killed: attempts ended": "the same, attempts ended",
}


def number(value: float) -> str:
    """Return a count as it is, and a measured value with at least two digits."""
    digits = 0 if isinstance(value, int) or not value or abs(value) >= 9.95 else 1 if abs(value) >= 0.995 else 2
    return f"{value:,.{digits}f}"


def spread(values: Sequence[float]) -> str:
    """Return the median, with the range if the values differ."""
    low, high = number(min(values)), number(max(values))
    return low if low == high else f"{number(median(values))} ({low} to {high})"


def _table(head: Sequence[str], rows: Iterable[Sequence[str | float]], align: str = "--:") -> str:
    cells = ([cell if isinstance(cell, str) else number(cell) for cell in row] for row in (head, *rows))
    first, *others = (f"| {' | '.join(row)} |" for row in cells)
    return "\n".join([first, "|---|" + f"{align}|" * (len(head) - 1), *others])


def _column(rows: Iterable[Mapping[str, Any]], key: str) -> list[Any]:
    return [row[key] for row in rows]


def _trials(failover: Figures, signal: str) -> list[Any]:
    return [trial for trial in failover["peercron"] if trial["signal"] == signal]


def _cron_counts(minutes: Sequence[Any]) -> list[int]:
    return [sum(_column(minutes, key)) for key in ("finished_by_cron", "unfinished", "repeated")]


def _late_ms(scheduler: Figures) -> list[str]:
    return [number(percentile(scheduler["lateness_ms"], percent)) for percent in (50, 99)]


def _bound(bucket_ms: float) -> str:
    return f"at most {bucket_ms:,.0f} ms" if math.isfinite(bucket_ms) else "beyond the histogram"


def _five_figures(figures: Figures) -> str:
    killed, hung = (_column(_trials(figures["failover"], signal), "gap_ms") for signal in ("KILL", "STOP"))
    finished, unfinished, repeated = _cron_counts(figures["cron"])
    idle = {title: spread(row["this"]) for title, row in figures["release-idle"].items()}
    bursts = {label: figures[f"burst-{kind}"] for kind, label in KINDS.items()}
    rows = {
        "[Time without a leader](#time-without-a-leader)": (
            f"{median(killed):.0f} ms (median), {percentile(killed, 95):.0f} ms (95th percentile) if its process is"
            f" killed; {median(hung):.0f} ms (median) if its machine hangs or is dead"
        ),
        "[Runs under stalls and outages](#beside-cron)": (
            f"{unfinished:,} lost and {repeated:,} started twice, of {finished:,} that cron finished"
        ),
        "[Lateness of a start](#lateness-of-a-start)": (
            "{} ms (median), {} ms (99th percentile)".format(*_late_ms(figures["lateness"]["peercron"]))
        ),
        "[Jobs due at one instant](#many-jobs)": "; ".join(
            f"{trials[0]['jobs']:,} {label} take {number(median(_column(trials, 'seconds')))} s"
            for label, trials in bursts.items()
        ),
        "[An idle node](#beside-the-release-before)": (
            f"{idle['idle node with its guardian, MiB resident']} MiB for both of its processes;"
            f" {idle['idle follower, % of a core']} % of a core, or {idle['idle leader, % of a core']} % as the leader"
        ),
    }
    return _table(["what", "measured"], rows.items(), align="---")


def _move_and_rate(figures: Figures) -> str:
    usual, at_once = (
        number(median(figures["release-death"][title]["this"]) / 1e3)
        for title in ("a new run with defaults moves, ms", 'a run with lost_after = "0s" moves, ms')
    )
    steady = figures["steady-command"]
    return (
        f'A run whose node is killed at its start moves after {usual} s, or {at_once} s with `lost_after = "0s"`.'
        f" With {steady['due']:,} commands due each second, three nodes start {steady['started']:,.0f} a second."
    )


def _failover(figures: Figures) -> Iterator[str]:
    yield "## Time without a leader"
    yield "Milliseconds in which no write is accepted. KILL stands for a crash, and STOP for a power failure."
    rows = []
    for name, condition in (("failover", ""), ("failover-busy", ", all cores busy")):
        for signal, event in SIGNALS.items():
            if gaps := _column(_trials(figures[name], signal), "gap_ms"):
                cells = (f"{ms:.0f}" for ms in (min(gaps), median(gaps), percentile(gaps, 95), max(gaps)))
                rows.append([f"{event} ({signal}){condition}", len(gaps), *cells])
    yield _table(["the leader", "trials", "min", "median", "95 %", "max"], rows)
    missing = sum(_column(figures["failover"]["peercron"], "slots_missing"))
    yield f"Jobs were due every 200 ms in the trials without busy cores. Slots that got no process: {missing}."


def _cron_table(figures: Figures) -> str:
    rows = []
    for trouble in sorted(set(_column(figures["cron"], "trouble")), key=list(TROUBLES).index):
        minutes = [minute for minute in figures["cron"] if minute["trouble"] == trouble]
        latest = (f"{max(_column(minutes, key)):.1f} s" for key in ("latest_cron_s", "latest_peercron_s"))
        rows.append([TROUBLES[trouble], *_cron_counts(minutes), *latest])
    head = ["trouble", "runs that cron finished", "lost by peercron", "started twice", "latest start: cron", "peercron"]
    return _table(head, rows)


def _cron(figures: Figures) -> Iterator[str]:
    yield "## Beside cron"
    yield (
        "The same jobs run each minute under Debian's cron and under peercron: on one node, on three, on a worker and"
        " in an application. Each trouble hits cron's host and one of peercron's together. It begins at a random"
        " moment, which may fall between the starts of the two. So the latest starts do not show which of them copes"
        " better."
    )
    yield _cron_table(figures)


def _lateness(figures: Figures) -> Iterator[str]:
    found, rows = figures["lateness"], []
    yield "## Lateness of a start"
    yield f"From a slot to its command, with {found['rate']} commands a second. CPU includes the commands and idling."
    for name, label in (("peercron", "peercron"), ("cronstable", "cronstable: one process, nothing on disk")):
        each, starts = found[name], len(found[name]["lateness_ms"])
        rows.append([label, starts, each["missing"], *_late_ms(each), each["cpu_s"] / starts * 1e3])
    yield _table(["scheduler", "starts", "missing", "median, ms", "99 %, ms", "CPU ms per start"], rows)


def _many_jobs(figures: Figures) -> Iterator[str]:
    bursts, rates = [], []
    for kind, label in KINDS.items():
        trials, steady = figures[f"burst-{kind}"], figures[f"steady-{kind}"]
        times = (spread(_column(trials, key)) for key in ("seconds", "cpu_ms"))
        faults = (sum(_column(trials, key)) for key in ("lost", "elections"))
        bursts.append([f"{trials[0]['jobs']:,} {label}", len(trials), *times, *faults])
        late = (_bound(steady[key]) for key in ("p50_ms", "p99_ms"))
        rates.append([f"{steady['due']:,} {label}", steady["started"], *late, steady["cores"]])
    yield "## Many jobs"
    twice = sum(_column(figures["burst-http"], "twice"))
    yield f"The time counts until the last run has ended. HTTP calls that arrived twice: {twice:,}."
    yield _table(["due at one instant", "trials", "seconds", "CPU ms per run", "lost attempts", "elections"], bursts)
    yield "At a steady rate, runs fall behind once the nodes need more cores than are free."
    yield _table(["due each second", "started a second", "late, median", "late, 99 %", "cores used"], rates)


def _release(figures: Figures, *, before: str, this: str) -> Iterator[str]:
    yield "## Beside the release before"
    yield (
        "The two releases run at the same time. Their jobs come due at the same instant, and compete for the cores. "
        "The ratio is the median of such pairs of trials: below 1, this release needs less. In the rows in which a "
        "run moves, its node is killed. By default the cluster then [waits](guarantees.md#when-a-host-dies), in case "
        "the node returns."
    )
    rows = []
    for part in ("http", "burst", "failover", "death", "idle", "lateness", "weight"):
        for title, row in figures[f"release-{part}"].items():
            if any(row["before"] + row["this"]):  # a count of faults needs a row only if there were some
                ratio = "" if row["ratio"] is None else f"{row['ratio']:.2f}"
                rows.append([title, len(row["this"]), spread(row["before"]), spread(row["this"]), ratio])
    yield _table(["what", "trials", before, this, "ratio"], rows)


def _etcd(figures: Figures) -> Iterator[str]:
    yield "## Writes and locks beside etcd"
    yield "The Python client writes over a WebSocket. Other programs that need speed can use `/v1/batch`."
    rows = []
    for name, rates in figures["etcd"].items():
        load, _, at_a_time = name.rpartition("-")
        ratios = [ours / theirs for ours, theirs in zip(rates["peercron"], rates["etcd"], strict=True)]
        rows.append([LOADS[load], at_a_time, median(rates["peercron"]), median(rates["etcd"]), spread(ratios)])
    yield _table(["operations a second", "at a time", "peercron", "etcd", "ratio within a round"], rows)


def _application(figures: Figures) -> Iterator[str]:
    yield "## The cost in an application"
    yield "FastAPI under Uvicorn, with one job that is due every second. The host has one node."
    yield _table(
        ["scheduler", "workers", "PSS, MiB", "processes", "CPU s to the first job"],
        (
            [row[key] for key in ("scheduler", "workers", "pss_mib", "processes", "cpu_s")]
            for row in figures["application"]
        ),
    )
    yield "## Calls beside Celery"
    yield "CPU for a call that adds two numbers: with one node, and with a Redis that syncs each write."
    rows = []
    for row in figures["celery"]:
        systems = ("celery", "peercron", "before")
        celery, own, before = (median(sum(times.values()) for times in row[name]) for name in systems)
        rows.append([row["function"], row["at_once"], celery, own, own / celery, own / before])
    yield _table(["function", "calls at once", "Celery, ms", "peercron, ms", "ratio", "of the release before"], rows)


def _workers(figures: Figures) -> Iterator[str]:
    yield "## Workers"
    yield "Three voters with TLS, in one trial. All but five workers are simulated. CPU is that of the voters together."
    columns = figures["workers"]
    yield _table(
        ["workers", *(f"{int(size):,}" for size in columns)],
        ([title, *_column(columns.values(), key)] for key, title in WORKER_ROWS.items()),
    )


def _joined(blocks: Iterable[str]) -> str:
    wrapper = textwrap.TextWrapper(120, break_long_words=False, break_on_hyphens=False)
    return "\n\n".join(block if block.startswith("|") else wrapper.fill(block) for block in blocks) + "\n"


def render(results: Mapping[str, Result]) -> str:
    """Return the page for the results of all measurements, which have one origin."""
    figures, origin = {name: each.figures for name, each in results.items()}, results["failover"].origin
    dates = " and ".join(sorted({each.date for each in results.values()}))
    blocks = [
        "# Benchmarks" + " with tiny sizes, which mean nothing" * origin.tiny,
        "<!-- Written by `python -m benchmarks`. The texts are in benchmarks/suite/page.py. -->",
        _five_figures(figures),
        _move_and_rate(figures),
        f"One run of `python -m benchmarks` measured all this with peercron {origin.version} on {dates}, on"
        f" {origin.machine}. Just before each measurement, the machine was at most"
        f" {math.ceil(max(each.busy_percent for each in results.values()))} % busy.",
        "Unless a section says otherwise, three nodes with default settings share that machine with their jobs and the"
        " measuring program. CPU is the processor time of all their processes. A cell with a range begins with the"
        " median. [Benchmark programs](benchmark-programs.md) leads to each method, and to further measurements.",
        *_failover(figures),
        *_cron(figures),
        *_lateness(figures),
        *_many_jobs(figures),
        *_release(figures, before=origin.release_before, this=origin.version),
        *_etcd(figures),
        *_application(figures),
        *_workers(figures),
    ]
    return _joined(blocks)


def into_readme(readme: str, results: Mapping[str, Result]) -> str:
    """Return the README with the five main figures between its two marks. Raises BenchmarkFailed without these."""
    head, _, rest = readme.partition(README_BEGIN)
    _, end, tail = rest.partition(README_END)
    if not end:
        raise BenchmarkFailed(
            f"cannot write the README's figures: it lacks the lines {README_BEGIN} and {README_END};"
            " add them, and use --render"
        )
    figures = {name: each.figures for name, each in results.items()}
    text = _joined([README_BEGIN, _five_figures(figures)])
    return f"{head}{text.replace('](#', '](docs/benchmarks.md#')}\n{end}{tail}"
