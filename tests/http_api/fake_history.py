"""A history without threads, which copies the ledger into the history file before each answer."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from peercron.clock import ManualClock
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import LEDGER_KEPT_PER_JOB
from peercron.node.history.damage import change_marks
from peercron.node.history.history_file import Answer, HistoryFile, Question, Retention
from peercron.views.runs.history import known_rows, with_last_line
from tests.open_resources import AFTER_TEST


class FakeHistory:
    """Implements `http_api.interfaces.HistoryPort`."""

    def __init__(self, folder: Path, state: Callable[[], ClusterState]) -> None:
        self._state, self.problem = state, ""
        self.file = HistoryFile(
            folder / "history" / "runs.db", "c-1", Retention(), ManualClock().monotonic, durable=False
        )
        AFTER_TEST.callback(self.file.close)

    is_behind, gaps, audit_gaps, loss = False, (), (), None
    copy_problem = ""

    def file_marks(self) -> object:
        return change_marks(self.file.path)

    async def flush(self) -> bool:
        return True

    async def fill(self, change: Callable[[HistoryFile], None]) -> None:
        change(self.file)

    async def ask(self, question: Question[Answer]) -> Answer:
        if not self.file.is_open:
            self.file.open()
            self._state().unwritten = []
        state = self._state()
        for uid in tuple(state.ledger):
            self.file.add(known_rows(state, uid, 0, 1 << 60, LEDGER_KEPT_PER_JOB)[0])
        self.file.add([with_last_line(row) for row in state.unwritten or ()])
        return self.file.read(question)
