"""The cluster of `tests.repairs`, with nodes that read results, watch a file and stop as real ones do."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

from peercron.core.command_result import Done
from peercron.core.commands.members import ExpireSession, OpenSession, StopSession
from peercron.core.commands.runs import AttemptFinished
from peercron.core.model.runs import AttemptState
from peercron.execution import reasons
from peercron.execution.flow_result_files import parse_result
from peercron.execution.interfaces import AttemptResult, AttemptSpec, without_input
from peercron.execution.probes import single_probe
from peercron.execution.stopped_calls import after_stop
from peercron.node.assignments.health_checks import HealthReporter
from tests.accepted_work.model import AcceptedWork
from tests.core.builders import info, run_row
from tests.repairs.cluster import Cluster

#: Only this node has the watched file.
WATCHER = "n1"


class Nodes(Cluster):
    def __init__(self, folder: Path, model: AcceptedWork, stack: ExitStack) -> None:
        super().__init__(folder, model, stack)
        model.path = folder / "orders.csv"
        self._watcher, self._next_probe = None, asyncio.Event()
        stack.callback(self._stop_watching)

    def _end_an_attempt(self) -> bool:
        for token, (ends, fails, spec) in self._attempts.items():
            if spec.problem or ends <= self.model.now:
                del self._attempts[token]
                self._report(spec, without_input(spec, self.model.now) if spec.problem else self._exit(spec, fails))
                return True
        return False

    def _exit(self, spec: AttemptSpec, fails: bool) -> AttemptResult:
        ended = spec.run_id, spec.token
        if fails:
            return AttemptResult(*ended, AttemptState.FAILED, 1, None, self.model.now, "exit code 1")
        written = self.model.result_of(spec)
        try:
            result, dropped = parse_result(written) if spec.results is not None else "", ""
        except ValueError as error:
            result, dropped = "", str(error)
        succeeded = AttemptState.SUCCEEDED
        return AttemptResult(*ended, succeeded, 0, None, self.model.now, "", result=result, result_dropped=dropped)

    def _report(self, spec: AttemptSpec, end: AttemptResult) -> None:
        details = {name: getattr(end, name) for name in ("result", "result_dropped", "retry_after_ms")}
        command = AttemptFinished(
            end.run_id, end.token, end.outcome, end.finished_ms, end.exit_code, end.reason, **details
        )
        assert isinstance(self.do(command), Done)
        if run_row(self.state, spec.run_id).attempts[-1].state is AttemptState.SUCCEEDED:
            self.model.run_succeeds(spec)

    def stop_node(self, name: str, *, waits_ms: int, away_ms: int) -> int:
        """Stop a node, and start it again. Returns how many attempts the stop has ended."""
        node_id = f"id-{name}"
        session = self.state.members[node_id].session
        self.do(StopSession(node_id, session))
        self.wait(waits_ms)
        tokens = list(self.state.live_attempts.get(node_id, {}).values())
        for token in tokens:
            spec = self._attempts.pop(token)[2]
            lost = AttemptResult(
                spec.run_id, token, AttemptState.LOST, None, None, self.model.now, reasons.NODE_STOPPED
            )
            self._report(spec, after_stop(spec, lost))
        self.do(ExpireSession(node_id, session))
        if name == WATCHER:
            self._stop_watching()
        self.wait(away_ms)
        self.do(OpenSession(info(name), session + 1))
        return len(tokens)

    def watch_file(self, seconds: int) -> None:
        """Let time pass, with a probe of the file in each second."""
        for _ in range(seconds):
            self._run(self._probe())
            self.wait(1_000)

    async def _probe(self) -> None:
        if self._watcher is None:
            machine, prober = SimpleNamespace(state=self.state, generation=0), SimpleNamespace(look=_look, close=_rest)
            self._watcher = HealthReporter(f"id-{WATCHER}", machine, self._submit, prober)
            self._watcher.reports._schedule._sleep = lambda _: self._next_probe.wait()
        self._watcher.after_turn(self.state.members[f"id-{WATCHER}"].session)
        due, self._next_probe = self._next_probe, asyncio.Event()
        due.set()
        await _rest()

    def _submit(self, command, _timeout_s):
        future = asyncio.get_running_loop().create_future()
        future.set_result(self.do(command))
        return future

    def _stop_watching(self) -> None:
        if self._watcher is not None:
            self._run(self._watcher.close())
        self._watcher = None


async def _look(probe, _host, _timeout_s):
    return single_probe._file(probe.path)


async def _rest() -> None:
    for _ in range(5):
        await asyncio.sleep(0)
