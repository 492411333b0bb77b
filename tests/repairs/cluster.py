"""A cluster in one process: the real `apply`, planner, history and HTTP routes, with a manual clock."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from click.testing import CliRunner, Result

from peercron.background.tasks import BackgroundTasks
from peercron.cli.root import cli
from peercron.clock import ManualClock
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import AttemptFinished, AttemptStarted
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import AttemptState
from peercron.core.planner.planner import Planner
from peercron.core.reconciler.assignments import attempt_rows
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.core.reconciler.spec_builder import build_spec
from peercron.http_api.app import serve
from peercron.system.config.settings import load
from peercron.views.runs.history import with_last_line
from tests.core.builders import info, internal_error
from tests.http_api.conftest import FakeNode
from tests.repairs.manual_slots import HOUR
from tests.repairs.model import Judge
from tests.reserved_ports import free_port

NODES = ("n1", "n2", "n3")


class Cluster:
    """Tells the model what each command has done: which runs began and ended, and what their attempts see."""

    def __init__(self, folder: Path, model: Judge, stack: ExitStack) -> None:
        self.model, self.state, self.clock = model, ClusterState(), ManualClock(wall_ms=model.now)
        #: Returns how long an attempt takes, in milliseconds, and whether it fails.
        self.fate: Callable[[AttemptSpec], tuple[int, bool]] = lambda spec: (0, False)
        #: Token -> when the attempt ends, whether it fails, and its spec.
        self._attempts: dict[int, tuple[int, bool, AttemptSpec]] = {}
        self._unwritten, self._errors = [], []
        self._run = stack.enter_context(asyncio.Runner()).get_loop().run_until_complete
        self._run(self._serve(folder, stack))
        self.state.unwritten = []
        for name in NODES:
            self.do(OpenSession(info(name), 1))
        self._planner = Planner(self.state)

    async def _serve(self, folder: Path, stack: ExitStack) -> None:
        peer, http = "127.0.0.1:7400", f"127.0.0.1:{free_port()}"
        node = FakeNode(load({"peers": peer, "self": peer, "name": "n1", "http": http}, {}), self.state, folder)
        history = node.history.file
        history.open()
        stack.callback(history.close)

        async def do(command, once=None, by=""):
            try:
                return self.do(command)
            except Exception as error:  # the server would turn it into a status
                self._errors.append(error)
                raise

        async def ask(question):
            history.add(self._unwritten)
            self._unwritten.clear()
            return history.read(question)

        node.do, node.history.ask = do, ask
        background = BackgroundTasks(node, self.clock)
        stack.callback(lambda: self._run(background.close()))
        server = await serve(node, background, self.clock)
        stack.callback(lambda: self._run(server.close()))
        self._session, self._url = background.session, server.url

    def request(self, method: str, path: str, body: Any = None, headers: Any = None) -> tuple[int, Any]:
        async def send():
            url = f"{self._url}/v1/{path}"
            async with self._session.request(method, url, json=body, headers=headers) as response:
                return response.status, json.loads(await response.read() or "null")

        status, answer = self._run(send())
        if self._errors:
            raise self._errors[0]
        assert status < 500, (path, answer)
        return status, answer

    def ok(self, method: str, path: str, body: Any = None) -> Any:
        status, answer = self.request(method, path, body)
        assert status < 300, (method, path, body, answer)
        return answer

    def enter(self, *args: str, stdin: str = "") -> Result:
        """Run the command line against the cluster."""
        environ = {"PEERCRON_ADDR": self._url, "TZ": "UTC", "PEERCRON_TIMEOUT": "10m"}
        result = self._run(asyncio.to_thread(CliRunner().invoke, cli, args, input=stdin, env=environ))
        for error in (*self._errors, result.exception):
            if isinstance(error, Exception):
                raise error
        return result

    def do(self, command: Command):
        state, model = self.state, self.model
        verdict = apply(state, command, model.now)
        if error := internal_error(state, verdict):
            raise error
        rows = [row for row in state.unwritten if isinstance(row, HistoryRow)]
        self._unwritten += map(with_last_line, state.unwritten)
        state.unwritten.clear()
        model.observe(state, rows)
        for node_id, held in state.live_attempts.items():
            for run_id, token in held.items():
                if token not in self._attempts:
                    node = state.members[node_id].info.name
                    spec = build_spec(state, attempt_rows(state, run_id), node=node, url="", credential="", held=False)
                    model.attempt_begins(state.runs[run_id].parent or run_id, spec)
                    takes, fails = self.fate(spec)
                    self._attempts[token] = model.now + takes, fails, spec
                    return self.do(AttemptStarted(run_id, token, model.now)) and verdict
        return verdict

    def settle(self) -> None:
        """Let the leader plan, and end the attempts that are due, until nothing more happens at this time."""
        for _ in range(5_000):
            commands = self._planner.plan(self.model.now)
            for command in commands:
                self._planner.settle(command, self.do(command))
            assert not self._planner.problems, self._planner.problems
            if not commands and not self._end_an_attempt():
                return
        raise AssertionError("the cluster does not come to rest")

    def _end_an_attempt(self) -> bool:
        for token, (ends, fails, spec) in self._attempts.items():
            run = self.state.runs[spec.run_id]
            if run.cancel_requested or ends <= self.model.now:
                del self._attempts[token]
                outcome = AttemptState("cancelled" if run.cancel_requested else "failed" if fails else "succeeded")
                result = ""
                if outcome is AttemptState.SUCCEEDED:
                    result = self.model.attempt_succeeds(run.parent or run.id, spec)
                self.do(AttemptFinished(run.id, token, outcome, self.model.now, int(fails), result=result))
                return True
        return False

    def wait(self, duration: int) -> None:
        end = self.model.now + duration
        self.settle()
        while self.model.now < end:
            dues = [end, self._planner.next_due_ms() or end, *(ends for ends, _, _ in self._attempts.values())]
            self._set_clock(max(min(dues), self.model.now + 1))
            self.settle()

    def wait_until_idle(self) -> None:
        for _ in range(200):
            self.settle()
            if not self.model.live:
                return
            self.wait(5 * HOUR)
        self.model.check(False, "each run ends", [*map(str, self.model.live.values())])

    def lose_leader(self, duration: int) -> None:
        """Let time pass without a leader. The next one knows only the state."""
        self._planner.close()
        self._set_clock(self.model.now + duration)
        self._planner = Planner(self.state, leading_since_ms=self.model.now)

    def _set_clock(self, now: int) -> None:
        self.clock.step_wall(now - self.model.now)
        self.model.now = now


@contextmanager
def cluster_from(day: str, kind: type[Judge], title: str, made: type[Cluster] = Cluster) -> Iterator[Cluster]:
    """Yield a cluster whose story begins on this day, with a model of this kind. An error gets the story as a note."""
    start = int(datetime.fromisoformat(f"{day}T00:00Z").timestamp()) * 1_000
    model = kind(start + 7)  # people never act on the grid of the slots
    with ExitStack() as stack:
        try:
            yield made(Path(stack.enter_context(TemporaryDirectory())), model, stack)
        except Exception as error:
            error.add_note("\n".join([f"The story of {title}:", *model.log]))
            raise
