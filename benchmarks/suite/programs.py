"""Runs the program of one measurement, and takes over its figures."""

from __future__ import annotations

import compileall
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from benchmarks.suite.measurements import RELEASE_BEFORE, Measurement
from benchmarks.suite.results import Origin, Result
from benchmarks.support.cluster import THIS_CHECKOUT, BenchmarkFailed
from benchmarks.support.report import FIGURES_VARIABLE

#: A program may take this many times its usual time.
PATIENCE: Final = 5
#: An interrupted program gets this long to end its nodes.
CLEAN_UP_S: Final = 120.0


def measure(measurement: Measurement, origin: Origin, log: Path) -> Result:
    """Run the program with its output in `log`. Raises BenchmarkFailed unless it hands over figures in time."""
    arguments = measurement.arguments(tiny=origin.tiny)
    with tempfile.TemporaryDirectory(prefix="peercron-bench-") as scratch:
        figures, places = Path(scratch, "figures"), {"scratch": scratch}
        # Both releases get their bytecode, or else one of them would compile in each new process.
        compileall.compile_dir(THIS_CHECKOUT / "peercron", quiet=2)
        if "{release}" in arguments:
            places["release"] = RELEASE_BEFORE.unpack_into(Path(scratch))["PYTHONPATH"]
            compileall.compile_dir(places["release"], quiet=2)
        busy, began_s = busy_percent(), time.monotonic()
        command = [word.format_map(places) for word in arguments]
        status = _run(command, figures=figures, log=log, timeout_s=PATIENCE * measurement.seconds)
        if not figures.exists():
            raise BenchmarkFailed(f"it has ended with status {status} and without figures; see {log}")
        return Result(
            origin=origin,
            date=datetime.now(UTC).date().isoformat(),
            arguments=arguments,
            seconds=time.monotonic() - began_s,
            busy_percent=busy,
            status=status,
            figures=json.loads(figures.read_bytes()),
        )


def _run(command: list[str], *, figures: Path, log: Path, timeout_s: float) -> int:
    # The user's variables would change the nodes' settings, or lead a client to a real cluster.
    environ = {name: value for name, value in os.environ.items() if not name.startswith("PEERCRON_")}
    environ |= {FIGURES_VARIABLE: str(figures), "PYTHONPATH": str(THIS_CHECKOUT)}
    with log.open("wb") as output:
        process = subprocess.Popen(
            [sys.executable, "-u", "-m", *command],
            cwd=THIS_CHECKOUT,
            env=environ,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            process_group=0,
        )
    try:
        return process.wait(timeout_s)
    except subprocess.TimeoutExpired:
        raise BenchmarkFailed(f"it has not ended within {timeout_s:g} s; see {log}") from None
    finally:
        try:
            process.send_signal(signal.SIGINT)
            with suppress(subprocess.TimeoutExpired):
                process.wait(CLEAN_UP_S)
        finally:
            with suppress(ProcessLookupError):  # a forgotten node would slow the next measurement down
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def busy_percent() -> float:
    """Wait for a second, and return the share of all cores that was used meanwhile."""
    before = _ticks()
    time.sleep(1)
    passed = [new - old for old, new in zip(before, _ticks(), strict=True)]
    idle, waiting_for_disk = passed[3:5]
    return 100 * (1 - (idle + waiting_for_disk) / sum(passed))


def _ticks() -> list[int]:
    return [int(each) for each in Path("/proc/stat").read_text(encoding="ascii").split()[1:9]]
