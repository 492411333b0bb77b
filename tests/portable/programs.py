"""Starts programs as on macOS or Windows, and reads the examples of the docs."""

import os
import re
import subprocess
import sys
from collections.abc import Callable
from contextlib import contextmanager
from pathlib import Path

from tests.e2e.processes import wait_for

ROOT = Path(__file__).parents[2]
PATIENCE_S = 60.0
WARNING = "is a scheduler for development"
#: The program outlives its scheduler and the scheduler's tasks, so only these lines of the log tell of their death.
CRASH = re.compile(r"its scheduler has failed|\btask_failed\b|\bbackground_action_failed\b")


def examples(page: str) -> list[tuple[str, str]]:
    """Return (file name, code) of the page's examples that name a file in their first line."""
    text = (ROOT / "docs" / page).read_text(encoding="utf-8")
    return [(name, code) for code, name in re.findall(r"```python\n(# (\S+\.py)\b.*?)```", text, re.DOTALL)]


def write(folder: Path, files) -> None:
    for name, code in dict(files).items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(code, encoding="utf-8")


class Program:
    def __init__(self, process: subprocess.Popen, log: Path) -> None:
        self.process, self._log = process, log

    @property
    def output(self) -> str:
        return self._log.read_text(encoding="utf-8")

    def wait_for(self, text: str, times: int = 1) -> None:
        self._wait_until(lambda: self.output.count(text) >= times, text)
        assert self.output.count(text) >= times, self.output

    def wait_for_exit(self, code: int = 0) -> None:
        self._wait_until(lambda: False, "the end of the program")
        assert self.process.returncode == code, self.output

    def _wait_until(self, condition: Callable[[], bool], what: str) -> None:
        """Return when `condition` holds or the program has ended; fail as soon as the program logs a crash."""
        wait_for(lambda: self.process.poll() is not None or CRASH.search(self.output) or condition(), what, PATIENCE_S)
        assert not CRASH.search(self.output), self.output


@contextmanager
def started(platform: str, folder: Path, *arguments: str, libraries: str = "", **more: str):
    environ = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "PEERCRON_"))}
    environ |= {"LIBRARIES": libraries, "PYTHONUNBUFFERED": "1", **more}
    log = folder / f"output-{len(list(folder.glob('output-*')))}"
    command = [sys.executable, str(Path(__file__).with_name("other_system.py")), platform, *arguments]
    with log.open("wb") as file:
        process = subprocess.Popen(command, cwd=folder, env=environ, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
    program = Program(process, log)
    try:
        yield program
    finally:
        process.kill()
        process.wait()
        sys.stdout.write(f"--- {platform}: {' '.join(arguments)}\n{program.output}")


def run(platform: str, folder: Path, *arguments: str, code: int = 0, **more: str) -> str:
    with started(platform, folder, *arguments, **more) as program:
        program.wait_for_exit(code)
        return program.output
