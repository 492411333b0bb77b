"""Applies the recorded commands of the core's tests in a release and in this version, at the release's level."""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
from collections import Counter, defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from tests.core.recording import VARIABLE, Recording, read_recordings
from tests.upgrade.reduction import reduced
from tests.upgrade.release_process import ReleaseProcess
from tests.upgrade.releases import WITH_WHEEL, Release
from tests.upgrade.replay import fingerprints
from tests.upgrade.rule_switches import Branch, switched

ROOT: Final = Path(__file__).parents[2]
RECORDED_TESTS = "tests/core"
#: A whole run of tests/core records more than this.
TESTS_MIN, STEPS_MIN = 2_500, 80_000
#: Longer recordings come from random commands and simulations. They take most of the time of a whole replay.
SHORT_STEPS_MAX = 50
#: An older release gets this many short recordings of each test function.
CASES_FOR_OLDER_RELEASES = 3
#: A test of an old level that later releases got wrong -> that level. Only its own release can judge such a test.
JUDGED_AT_LEVEL: Final = {
    "tests/core/apply/test_idempotency.py::test_level_2_stores_the_refusals_of_keys_in_the_words_of_its_release": 2,
}


def recordings_of_core(scratch: Path) -> list[Recording]:
    """Return the recordings in the folder that VARIABLE names. If there are none, run the tests once for `scratch`."""
    given = os.environ.get(VARIABLE)
    found = (read_recordings(Path(given)) if given else []) or _recorded_now(scratch / "recordings")
    tests, steps = len({each.test for each in found}), sum(len(each.steps) for each in found)
    advice = f"record all of tests/core, or unset {VARIABLE}"
    assert tests >= TESTS_MIN, f"only {tests} tests were recorded: {advice}"
    assert steps >= STEPS_MIN, f"only {steps} steps were recorded: {advice}"
    return found


def of_the_gate(recordings: Sequence[Recording], release: Release) -> list[Recording]:
    """Return the short recordings, and the beginning of one long recording of each test function.

    An older release gets fewer, because its successor has been compared with it.
    """
    seen: Counter[tuple[str, bool]] = Counter()
    chosen, is_last = [], release == WITH_WHEEL[-1]
    for each in recordings:
        is_short = len(each.steps) <= SHORT_STEPS_MAX
        seen[kind := (each.test.partition("[")[0], is_short)] += 1
        if is_short and (is_last or seen[kind] <= CASES_FOR_OLDER_RELEASES):
            chosen.append(each)
        elif is_last and seen[kind] == 1:
            chosen.append(each._replace(steps=each.steps[: 2 * SHORT_STEPS_MAX]))
    return chosen


def _recorded_now(folder: Path) -> list[Recording]:
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            unfinished = folder.with_suffix(f".{os.getpid()}")
            unfinished.mkdir(exist_ok=True)
            run_pytest(["--tier=default", RECORDED_TESTS], {VARIABLE: str(unfinished)})
            unfinished.rename(folder)
    return read_recordings(folder)


def run_pytest(arguments: Sequence[str], variables: dict[str, str]) -> str:
    """Run tests in another process, and return its output. They must pass."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", VARIABLE))}
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *arguments]
    done = subprocess.run(command, cwd=ROOT, env=kept | variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr)[-4_000:]
    return done.stdout


class Replay:
    """Compares each recording with a release, and remembers which branches of the next level it has reached."""

    def __init__(self, process: ReleaseProcess, recordings: Sequence[Recording]) -> None:
        self._process, self.level = process, process.release.level
        self.differences: list[str] = []
        #: Branch -> (rank, recording, fingerprints) of the recordings that reach it, and agree with the release.
        self._reached: dict[Branch, list[tuple[int, Recording, list[bytes]]]] = defaultdict(list)
        for original in recordings:
            if JUDGED_AT_LEVEL.get(original.test, self.level) != self.level:
                continue
            recording = original._replace(steps=reduced(original.steps, self.level))
            with switched() as asked:
                ours = self._fingerprints(recording)
            if difference := process.difference(recording, ours):
                self.differences.append(difference)
                continue
            lines = Counter(branch.rule for branch in asked)
            for branch in asked:  # a recording that reaches many lines of a rule is likely to be about that rule
                self._reached[branch].append((-lines[branch.rule], recording, ours))

    def notices(self, branch: Branch) -> str:
        """Switch a branch on one level too early, and return the first difference from the release, or ""."""
        with switched(branch):
            for _, recording, expected in sorted(self._reached[branch], key=lambda each: (each[0], len(each[2]))):
                if (ours := self._fingerprints(recording)) != expected:
                    return self._process.difference(recording, ours)
        return ""

    def _fingerprints(self, recording: Recording) -> list[bytes]:
        try:
            return fingerprints(recording.steps, recording.limits, self.level)
        except Exception as error:
            error.add_note(f"in the replay of {recording.test}")
            raise
