"""Follows a page of the manual as a reader would: writes its files, and enters the commands of its `console` blocks.

    python -m tests.e2e.page_examples docs/tutorial.md    # prints what each command really gives

The commands of a page share one shell and one new directory. They reach three new nodes n1 to n3 without jobs, unless
the page has the comment `<!-- examples: demo -->` or `<!-- examples: no cluster -->`. With
`<!-- examples: application -->`, they find the node that a program of the page starts. A command must exit with 0, or
as its comment says: `# exits with 5`. With `# until Ctrl-C`, it runs on beside the later commands. A command that only
reads is repeated until it gives the output that is shown, as a reader would repeat it. Where a command has
the id of a run from an earlier output, the real id takes its place.
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.processes import PEERCRON, START_S, STOP_S, WaitTimedOut, cluster_in, wait_for
from tests.reserved_ports import free_port
from tests.style.docs_pages import PAGES, code_blocks
from tests.style.shown_output import RUN_ID, is_shown

#: What pages call the directory of their commands. Jobs need its path, because they start in the home directory.
DIRECTORY = "/tmp/shop"
COMMAND_S = 120.0
REPEAT_PAUSE_S = 0.5
_ONLY_READS = re.compile(
    r"(?:peercron (?!queue get)(?:[a-z-]+ )?"
    r"(?:status|doctor|list|show|logs|runs|ledger|history|report|explain|get|grep)"
    r"|cat|ls|tail|grep|curl(?!.* (?:-X|-d|--json|--data)))\b"
)
_LOOPBACK_PORT = re.compile(r"(?<=127\.0\.0\.1:)\d+|(?<=localhost:)\d+")


@dataclass(frozen=True, slots=True)
class Outcome:
    """The output and the exit code of a command. `code` is None while the command runs."""

    command: str
    shown: str
    output: str
    code: int | None

    @property
    def is_as_shown(self) -> bool:
        stated = re.search(r"#.*exits with (\d+)", self.command)
        code = None if _runs_on(self.command) else int(stated[1]) if stated else 0
        return self.code == code and is_shown(self.output, self.shown)

    def __str__(self) -> str:
        output = self.output.removesuffix("\n") + "\n" if self.output else ""
        difference = "" if self.is_as_shown else f"!!! exit code {self.code}; the page shows:\n{self.shown}!!!\n"
        return f"$ {self.command}\n{output}{difference}"


def _runs_on(command: str) -> bool:
    return "until Ctrl-C" in command.partition("# ")[2]


class Terminal:
    """A shell in a directory. A free port takes the place of each one that a page names, and it that of DIRECTORY."""

    def __init__(self, folder: Path, ports: dict[str, str], environment: dict[str, str]) -> None:
        self._folder, self._ports, self._count = folder, ports, 0
        self._run_ids: dict[str, str] = {}
        self.directory = folder / "shop"
        self.directory.mkdir()
        own = {name: value for name, value in os.environ.items() if not name.startswith(("PEERCRON_", "PYTEST_"))}
        own |= {"PATH": f"{Path(sys.executable).parent}:{own['PATH']}", "TZ": "UTC", "COLUMNS": "120"}
        own |= {"PYTHONUNBUFFERED": "1", "HOME": str(folder), "PEERCRON_STOP_WAIT": "1s"}
        own |= {name: self.localized(value) for name, value in environment.items()}
        self._shell = subprocess.Popen(
            ["bash"], stdin=subprocess.PIPE, cwd=self.directory, env=own, text=True, start_new_session=True
        )

    def localized(self, text: str) -> str:
        text = text.replace(DIRECTORY, str(self.directory))
        return _LOOPBACK_PORT.sub(lambda found: self._ports.get(found[0]) or self._reserve(found[0]), text)

    def _reserve(self, port: str) -> str:
        self._ports[port] = str(free_port())
        return self._ports[port]

    def enter(self, command: str, shown: str, patience_s: float) -> Outcome:
        deadline = time.monotonic() + patience_s
        name = self._start(command)
        while True:
            if not _runs_on(command):
                with contextlib.suppress(WaitTimedOut):
                    wait_for(lambda name=name: self._read(f"{name}.code"), command, COMMAND_S)
            code = self._read(f"{name}.code")
            outcome = Outcome(command, shown, self._read(f"{name}.out"), int(code) if code else None)
            may_change = not code if _runs_on(command) else _ONLY_READS.match(command)
            if outcome.is_as_shown or not may_change or time.monotonic() > deadline:
                ids = (dict.fromkeys(RUN_ID.findall(text)) for text in (shown, outcome.output))
                self._run_ids.update(zip(*ids, strict=False))
                return outcome
            time.sleep(REPEAT_PAUSE_S)
            name = name if _runs_on(command) else self._start(command)

    def _start(self, command: str) -> str:
        self._count += 1
        stem = self._folder / str(self._count)
        typed = RUN_ID.sub(lambda found: self._run_ids.get(found[0], found[0]), self.localized(command))
        line = f"{{ {typed}\n}} </dev/null >'{stem}.out' 2>&1; echo $? >'{stem}.code'"
        assert self._shell.stdin is not None
        print(f"{{ {line}; }} &" if _runs_on(command) else line, file=self._shell.stdin, flush=True)
        return stem.name

    def _read(self, name: str) -> str:
        path = self._folder / name
        text = path.read_text(errors="replace") if path.exists() else ""
        named = {free: port for port, free in self._ports.items()}
        text = _LOOPBACK_PORT.sub(lambda found: named.get(found[0], found[0]), text)
        return text.replace(str(self.directory), DIRECTORY)

    def close(self) -> None:
        """End the shell and all that it has started."""
        os.killpg(self._shell.pid, signal.SIGTERM)
        self._shell.communicate()
        with contextlib.suppress(WaitTimedOut):
            wait_for(lambda: not self._has_processes(), "the commands to end", STOP_S)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._shell.pid, signal.SIGKILL)

    def _has_processes(self) -> bool:
        for stat in Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                state, _, group = stat.read_text().rpartition(")")[2].split()[:3]
                if int(group) == self._shell.pid and state != "Z":
                    return True
        return False


@contextlib.contextmanager
def _demo(folder: Path) -> Iterator[dict[str, str]]:
    output = folder / "demo.txt"
    with output.open("w") as file:
        demo = subprocess.Popen([*PEERCRON, "demo"], stdout=file, stderr=file, env=os.environ | {"TMPDIR": str(folder)})
    try:
        wait_for(lambda: "open http://" in output.read_text() or demo.poll() is not None, "the demo", 2 * START_S)
        assert demo.poll() is None, output.read_text()
        yield {"8400": _LOOPBACK_PORT.findall(output.read_text().partition("open ")[2])[0]}
    finally:
        demo.terminate()
        demo.wait()


@contextlib.contextmanager
def _three_nodes(folder: Path) -> Iterator[dict[str, str]]:
    with cluster_in(folder) as cluster:
        peers = {str(7400 + n): str(node.peer_port) for n, node in enumerate(cluster.nodes)}
        yield peers | {str(8400 + n): str(node.http_port) for n, node in enumerate(cluster.nodes)}


def follow(page: str, folder: Path, patience_s: float = COMMAND_S) -> Iterator[Outcome]:
    """Yield what each command of a page gives."""
    with contextlib.ExitStack() as stack:
        ports, environment = {}, {"PEERCRON_ADDR": "http://127.0.0.1:8400"}
        if "<!-- examples: application -->" in PAGES[page]:
            environment = {}
        elif "<!-- examples: no cluster -->" not in PAGES[page]:
            ports = stack.enter_context((_demo if "<!-- examples: demo -->" in PAGES[page] else _three_nodes)(folder))
        terminal = stack.enter_context(contextlib.closing(Terminal(folder, ports, environment)))
        for block in code_blocks(page):
            if block.file_name:
                file = terminal.directory / block.file_name
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_text(terminal.localized(block.text), encoding="utf-8")
            for command, shown in block.transcript:
                yield terminal.enter(command, shown, patience_s)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        for each in follow(sys.argv[1], Path(scratch), patience_s=float(sys.argv[2]) if sys.argv[2:] else 4.0):
            print(each, end="", flush=True)
