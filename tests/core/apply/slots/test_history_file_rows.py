from __future__ import annotations

from peercron.core.commands.members import ExpireSession
from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.runs import AttemptState
from peercron.formats.wire import snapshot
from peercron.views.runs.history import with_last_line
from tests.core.builders import NOW, cluster, done, finished, fired, only_run, put
from tests.core.state_digest import digest


def test_collecting_the_history_changes_no_replicated_data() -> None:
    with_history, without = cluster("n1"), cluster("n1")
    with_history.unwritten = []
    for state in (with_history, without):
        put(state)
        for nth in range(1, 100):
            fired(state, NOW + nth * 1_000)
            done(state, finished(only_run(state)), NOW + nth * 1_000)
    assert len(with_history.unwritten) == 99
    assert digest(with_history) == digest(without)
    frozen = [b"".join(snapshot.blocks(snapshot.freeze(state))) for state in (with_history, without)]
    assert frozen[0] == frozen[1]


def test_a_history_row_has_the_outcome_times_usage_and_last_line_of_a_run() -> None:
    state = cluster("n1", "n2")
    put(state)
    state.unwritten = []
    fired(state, NOW + 1_000)
    run = only_run(state)
    used = {"cpu_ms": 7, "peak_bytes": 8, "started_ms": NOW + 1_001, "exit_code": 3, "output_tail": "a\nb\n \n"}
    done(state, finished(run, AttemptState.FAILED, reason="exit code 3", **used), NOW + 5_000)
    (row,) = map(with_last_line, state.unwritten)
    assert isinstance(row, HistoryRow)
    assert (row.run_id, row.outcome, row.reason, row.exit_code) == (run.id, "failed", "exit code 3", 3)
    assert (row.started_ms, row.ended_ms, row.attempts) == (NOW + 1_001, NOW + 5_000, 1)
    assert (row.cpu_ms, row.peak_bytes, row.last_line) == (7, 8, "b")


def test_the_history_records_lost_members() -> None:
    state = cluster("n1", "n2")
    state.unwritten = []
    done(state, ExpireSession("id-n2", 1))
    assert state.unwritten == [Incident(NOW, "member", "down", "n2")]
