"""The fields of attempts and results that a caller may leave out."""

from __future__ import annotations

from pathlib import Path

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.execution.interfaces import AttemptResult, AttemptSpec, ExecutionConfig, Until


def test_an_attempt_depends_on_its_session_and_starts_at_once_unless_it_says_otherwise() -> None:
    spec = AttemptSpec("r/1", 5, 1, "default/job", 0, CommandTask(), 0, 10_000, {})
    assert (spec.keep_on_disconnect, spec.held, spec.processes_max) == (False, False, 0)
    assert (spec.checkpoint, spec.params, spec.payload, spec.payload_type, spec.results) == (b"", (), None, "", None)
    assert (spec.until, spec.outlives_session) == (None, False)
    for given in ({"keep_on_disconnect": True}, {"until": Until(1.0, 2.0)}):
        assert AttemptSpec("r/1", 5, 1, "default/job", 0, CommandTask(), 0, 10_000, {}, **given).outlives_session  # type: ignore[arg-type]


def test_a_result_claims_nothing_that_it_was_not_given() -> None:
    result = AttemptResult("r/1", 5, AttemptState.LOST, None, None, 7, "why")
    assert (result.output_tail, result.result, result.cpu_ms, result.peak_bytes) == ("", "", 0, 0)
    assert (result.deadline_passed, result.never_started) == (False, False)


def test_a_node_runs_512_attempts_and_keeps_256_mib_of_output_unless_it_is_configured_otherwise() -> None:
    config = ExecutionConfig(Path("/data"), "a")
    assert (config.running_max, config.output_bytes_max) == (512, 256 << 20)
    assert (config.modules, config.import_env, config.ca) == ((), (), None)
