"""Makes calls while the node of an application is killed, replaced, and upgraded from the last release.

    python -m tests.e2e.calls_under_upgrades --calls 10000 --faults 40 --seed 1

Two callers of each release share the calls. The upgrade comes in the middle third of the faults; after it, a process
of that release serves beside the new one now and then. The exit status is 0 if each acknowledged call has run and has
given its result, no call was put twice, and no refused call has run.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from contextlib import redirect_stdout, suppress
from pathlib import Path

from peercron.client.node_directory import DEFAULT_FOLDER
from tests.e2e.applications import PATIENCE_S, ROOT, App, free_addresses, until
from tests.upgrade.releases import WITH_WHEEL

OLD = WITH_WHEEL[-1]
PROGRAM = (sys.executable, "-m", "counted_calls")
CALLERS = 4
FAULTS = ("kill the node", "kill the node", "replace the node", "kill the application")


class Events:
    """The lines of the file `events`, by their kind: number -> pairs of a detail and a release."""

    def __init__(self, path: Path) -> None:
        self._path, self._read = path, 0
        self._found: dict[str, dict[int, list[tuple[str, str]]]] = defaultdict(lambda: defaultdict(list))
        path.touch()

    def __getitem__(self, kind: str) -> dict[int, list[tuple[str, str]]]:
        with self._path.open("rb") as file:
            file.seek(self._read)
            whole = b"".join(line for line in file if line.endswith(b"\n"))
        self._read += len(whole)
        for each, number, detail, release in map(str.split, whole.decode().splitlines()):
            self._found[each][int(number)].append((detail, release))
        return self._found[kind]

    def made(self) -> int:
        return sum(len(self[kind]) for kind in ("acknowledged", "unknown", "refused"))


class Host:
    """The processes of the application. `servers` are those that run its calls, the newest last."""

    def __init__(self, folder: Path, app: App) -> None:
        shutil.copy(Path(__file__).with_name("counted_calls.py"), folder)
        old = OLD.unpack_into(folder)
        self._old, self._new = old | {"PYTHONPATH": f"{old['PYTHONPATH']}:{folder}"}, {"PYTHONPATH": f"{ROOT}:{folder}"}
        self._folder, self._app, self._peer = folder, app, free_addresses(1)[0]
        self._log_level, self.is_upgraded, self.events = "info", False, Events(folder / "events")
        self.servers: list[subprocess.Popen[bytes]] = []

    def start(self, *arguments: str, old: bool) -> subprocess.Popen[bytes]:
        return self._app.start(*PROGRAM, *arguments, cwd=self._folder, **(self._old if old else self._new))

    def serve(self, *, old: bool) -> None:
        self.servers.append(server := self.start("serve", self._peer, self._log_level, old=old))
        until(lambda: server.pid in self.events["attached"], "a process to attach")

    def suffer(self, fault: str) -> None:
        if fault == "kill the node":
            for pid in until(self._app.nodes, "a node"):
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return
        if fault == "serve with the old release too":
            self.serve(old=True)
            return
        earlier, self.servers = self.servers, []
        self.is_upgraded |= fault == "upgrade"
        if fault == "replace the node":
            self._log_level = "warning" if self._log_level == "info" else "info"
        for server in earlier if fault == "kill the application" else ():
            server.kill()
        self.serve(old=not self.is_upgraded)
        for server in earlier:
            server.terminate()


def violations(events: Events) -> list[str]:
    found = []
    for number, ((item, _),) in events["acknowledged"].items():
        if item not in (each for each, _ in events["ran"].get(number, ())):
            found.append(f"call {number} was acknowledged as item {item}, which has not run")
        if [result for result, _ in events["result"].get(number, ())] != [str(2 * number)]:
            found.append(f"call {number} has the results {events['result'].get(number)}")
    for number, runs in events["ran"].items():
        if len(items := {item for item, _ in runs}) > 1:
            found.append(f"call {number} was put twice, as the items {sorted(items)}")
        if number in events["refused"]:
            found.append(f"call {number} was refused, and has run")
    return found


def is_drained(app: App) -> bool:
    queues = (app.get("/v1/queues") or {}).get("queues")
    return bool(queues) and not any(queue["items"] for queue in queues)


def run(folder: Path, *, calls: int, faults: int, seed: int) -> tuple[list[str], list[str]]:
    """Return the lines of a summary, and the violations."""
    chance, suffered = random.Random(seed), Counter[str]()
    upgrade = chance.randrange(faults // 3, 2 * faults // 3)
    with App(folder / DEFAULT_FOLDER) as app:
        host = Host(folder, app)
        host.serve(old=True)
        callers = [host.start("call", str(n), str(calls), str(CALLERS), old=n % 2 == 0) for n in range(CALLERS)]
        for index, moment in enumerate(sorted(chance.sample(range(1, calls * 9 // 10), faults))):
            until(lambda moment=moment: host.events.made() >= moment, f"{moment} calls")
            choices = (*FAULTS, *["serve with the old release too"] * (host.is_upgraded and len(host.servers) == 1))
            fault = "upgrade" if index == upgrade else choices[-1] if index == upgrade + 1 else chance.choice(choices)
            host.suffer(fault)
            suffered[fault] += 1
        statuses = [caller.wait(PATIENCE_S * 4) for caller in callers]
        until(lambda: is_drained(app), "an empty queue")  # a second put would still run
    events = host.events
    pairs = Counter(
        (put[0][1], events["ran"][n][-1][1]) for n, put in events["acknowledged"].items() if n in events["ran"]
    )
    summary = [", ".join(f"{fault}: {count}" for fault, count in suffered.items())]
    summary += [", ".join(f"{len(events[kind])} {kind}" for kind in ("acknowledged", "unknown", "refused", "ran"))]
    summary += [
        f"{count} were put by {caller} and run by {server}" for (caller, server), count in sorted(pairs.items())
    ]
    summary += [f"{sum(len(runs) > 1 for runs in events['ran'].values())} ran again after a kill, as the same item"]
    return summary, violations(events) + [f"a caller has ended with status {status}" for status in statuses if status]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--calls", type=int, default=10_000)
    parser.add_argument("--faults", type=int, default=40)
    parser.add_argument("--seed", type=int, default=1)
    with tempfile.TemporaryDirectory() as folder, redirect_stdout(sys.stderr):  # the log of the application
        summary, found = run(Path(folder), **vars(parser.parse_args()))
    print(*summary, *found, f"{len(found)} violations", sep="\n")
    return int(bool(found))


if __name__ == "__main__":
    sys.exit(main())
