"""Simulate clusters under random faults, with one simulation per seed.

python -m tests.sim --seeds 1000                   whole nodes, 10 virtual minutes each
python -m tests.sim --seed 7 --trace               one simulation, with its trace
python -m tests.sim --work modes --seeds 100       clients with jobs of all modes, queues, locks and conditions
python -m tests.sim --work long --seeds 100        runs of minutes, which must outlive the faults
python -m tests.sim --work flows --seeds 100       backfills of chains of jobs, whose runs wait for each other
python -m tests.sim --work workers --seeds 100     jobs on workers, which have their own faults; short seeds
python -m tests.sim --work operator --seeds 300    an operator copies, moves, removes, recovers and restores
python -m tests.sim --work days --seeds 500        stalls, slow syncs, jumping clocks and upgrades; short seeds
python -m tests.sim --work control --seeds 500     rates, priorities, keys and parts, with edits and repairs
python -m tests.sim --only consensus --faults pk   only the consensus, with partitions (p) and killed members (k)
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from tests.sim import consensus_run
from tests.sim.check_fault_letters import check_letters
from tests.sim.nodes import faults
from tests.sim.nodes.run import WORKS, Result, plan_of, run
from tests.sim.nodes.trace import Trace

#: If a seed finds a bug, this many events from the end of its trace are printed.
LAST_EVENTS = 60
#: Width of the progress bar in characters.
BAR = 30
#: Number of seeds that one process takes at a time.
CHUNK = 4


def main() -> int:
    given = arguments()
    if given.only == "consensus":
        return consensus(given)
    if given.seed is not None:
        return run_one(given)
    return run_many(given)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.sim", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seeds", type=int, default=1_000, help="number of seeds")
    parser.add_argument("--first", type=int, default=0, help="first seed")
    parser.add_argument("--seed", type=int, help="run only this seed")
    parser.add_argument("--trace", action="store_true", help="with --seed: print the whole trace")
    parser.add_argument("--quiet", action="store_true", help="with --trace: leave out the messages between nodes")
    parser.add_argument(
        "--only", choices=("whole", "consensus"), default="whole", help="whole nodes, or only the consensus"
    )
    parser.add_argument(
        "--work",
        choices=tuple(WORKS),
        default="plain",
        help="what the clients do; see above",
    )
    parser.add_argument(
        "--families",
        default="",
        help="only these, with commas: families of modes, mistakes of operator, troubles of days, actions of control",
    )
    parser.add_argument(
        "--members",
        type=int,
        choices=(1, 2, 3, 5),
        help="number of members (default: the seed decides; with --only consensus: 3)",
    )
    parser.add_argument(
        "--faults",
        help="kinds of faults, as letters: see tests/sim/nodes/faults.py (--only consensus: consensus_run.py)",
    )
    parser.add_argument(
        "--seconds",
        type=float,
        help="virtual seconds with faults; default: 600; workers 30; operator 60; days 10; control 8; consensus 20",
    )
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="number of processes")
    parser.add_argument("--keep-going", action="store_true", help="whole nodes: run all seeds, even if one finds a bug")
    parser.add_argument(
        "--traces",
        type=Path,
        default=Path(tempfile.gettempdir()),
        help="folder for the trace of a seed that finds a bug",
    )
    given = parser.parse_args()
    try:
        known = consensus_run.EVERYTHING if given.only == "consensus" else faults.EVERYTHING
        check_letters(given.faults or "", known)
    except ValueError as error:
        parser.error(str(error))
    return given


def simulate(seed: int, given: argparse.Namespace, trace: Trace | None = None) -> Result:
    plan = plan_of(seed, *plan_options(given))
    if given.families:
        plan = replace(plan, families=tuple(given.families.split(",")))
    if trace is None:
        return run(plan)
    with trace.logs():
        return run(plan, trace.tell)


def run_one(given: argparse.Namespace) -> int:
    trace = Trace(messages=not given.quiet)
    result = simulate(given.seed, given, trace)
    if given.trace:
        say("\n".join(trace.lines) + "\n")
    show(result)
    return 0 if result.sound else 1


def plan_options(given: argparse.Namespace) -> tuple[str, float, int | None, str]:
    letters = faults.EVERYTHING if given.faults is None else given.faults
    return letters, given.seconds or WORKS[given.work].seconds, given.members, given.work


def run_many(given: argparse.Namespace) -> int:
    begun, totals, bad = time.monotonic(), Counter[str](), []
    seeds = range(given.first, given.first + given.seeds)
    for done, result in enumerate(results(seeds, given), start=1):
        for name in ("answered", "unknown", "attempts", "slots", "faults", "entries", "snapshots_taken_over", "terms"):
            totals[name] += getattr(result, name)
        for name, count in result.tally.items():
            totals[name] += count
        progress(done, given.seeds, time.monotonic() - begun, len(bad))
        if not result.sound:
            bad.append(result.seed)
            say("\n")
            show(result)
            if not given.keep_going:
                break
    say("\n" + ", ".join(f"{count:,} {name.replace('_', ' ')}" for name, count in totals.items()) + "\n")
    if not bad:
        say(f"no bug found in {given.seeds} seeds of {plan_options(given)[1]:g} virtual seconds\n")
        return 0
    explain(bad[0], given)
    return 1


def results(seeds: Iterable[int], given: argparse.Namespace) -> Iterator[Result]:
    one_seed = partial(simulate, given=given)
    if given.jobs == 1:
        yield from map(one_seed, seeds)
        return
    with ProcessPoolExecutor(given.jobs) as pool:
        try:
            yield from pool.map(one_seed, seeds, chunksize=CHUNK)
        finally:
            pool.shutdown(cancel_futures=True)


def explain(seed: int, given: argparse.Namespace) -> None:
    """Run a seed again with a trace. Prints the end of the trace, and writes all of it to a file."""
    trace = Trace()
    result = simulate(seed, given, trace)
    path = given.traces / f"sim-seed-{seed}.txt"
    path.write_text("\n".join(trace.lines) + "\n", encoding="utf-8")
    say(f"\nthe last {LAST_EVENTS} events of seed {seed}:\n")
    say("\n".join(trace.lines[-LAST_EVENTS:]) + "\n")
    show(result)
    more = f"--work {given.work} " if given.work != "plain" else ""
    say(f"whole trace: {path}\nrun it again: python -m tests.sim {more}--seed {seed} --trace\n")


def show(result: Result) -> None:
    say(f"seed {result.seed}: trace {result.trace}, {result.seconds:.0f} virtual seconds, {result.faults} faults\n")
    for finding in result.findings:
        say(f"  {finding}\n")


def progress(done: int, total: int, elapsed_s: float, bad: int) -> None:
    filled = BAR * done // total
    left_s = elapsed_s / done * (total - done)
    found = f", {bad} with findings" if bad else ""
    say(f"\r[{'#' * filled}{'.' * (BAR - filled)}] {done}/{total} seeds, {left_s:.0f} s left{found}   ")


def consensus(given: argparse.Namespace) -> int:
    letters, members = given.faults or consensus_run.EVERYTHING, given.members or 3
    acknowledged = 0
    for seed in [given.seed] if given.seed is not None else range(given.first, given.first + given.seeds):
        result: Any = consensus_run.run(seed, letters, members, given.seconds or 20.0)
        acknowledged += result.acknowledged
        if not result.sound:
            say(f"\nseed {seed}: {result}\n")
            return 1
        if seed % 10 == 9:
            say(f"\r{seed - given.first + 1} seeds, {acknowledged} writes acknowledged")
    say("\nno bug found\n")
    return 0


def say(text: str) -> None:
    sys.stdout.write(text)
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
