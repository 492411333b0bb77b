"""The error line says why a program has failed. `tests/error_lines/failures.py` has recorded the outputs."""

from __future__ import annotations

import json
import time

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState
from peercron.core.reasons import words
from peercron.system.text.error_lines import ErrorLine
from peercron.views.runs.error_lines import ERROR_LINE_LENGTH_MAX, error_line, error_line_by_id
from peercron.views.runs.history import row_of_run
from tests.core.builders import NOW, SECOND, cluster, done, finished, fired, only_run, place, put, run_row
from tests.error_lines.failures import FAILURES, KNOWN_MISSES, RECORDED, wrong_lines, wrongly_merged

TAILS = {name: "\n".join(lines) for name, lines in json.loads(RECORDED.read_text()).items()}


def test_the_error_lines_of_real_programs_say_why() -> None:
    assert TAILS.keys() == FAILURES.keys()
    assert wrong_lines({name: error_line(tail).text for name, tail in TAILS.items()}).keys() == KNOWN_MISSES


@pytest.mark.parametrize(
    "clean_up",
    [
        "",
        "cleaning up temp files\n",
        "rm: cannot remove '/tmp/lock': No such file or directory\n",
        "backup failed\nexit status 1\nmake: *** [Makefile:2: backup] Error 1\n",
        "INFO finished: 0 errors\nWARNING: could not send the statistics\n",
    ],
)
def test_a_clean_up_neither_hides_a_cause_nor_merges_two(clean_up: str) -> None:
    causes = {name: line for name, tail in TAILS.items() if (line := error_line(tail)).is_error}
    assert len(causes) > 0.9 * len(TAILS)
    assert {name: error_line(TAILS[name] + clean_up) for name in causes} == causes
    assert wrongly_merged({name: tail + clean_up for name, tail in TAILS.items()}) == []


def test_the_same_cause_has_the_same_line() -> None:
    for name, cause in ((name, each.cause) for name, each in FAILURES.items() if each.cause):
        assert error_line(TAILS[name])[:2] == (error_line(TAILS[cause]).text, True)


def test_the_history_gives_a_line_back_as_it_was_found() -> None:
    lines = [error_line(tail).text for tail in TAILS.values()]
    assert [error_line(line).text for line in lines] == lines


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ("", ErrorLine()),
        ("\n\x1b[?25h\n", ErrorLine()),
        ("copying\n3 files left\n", ErrorLine("3 files left", False, 2)),
        ("copying\nbackup failed\ncleaning up\n", ErrorLine("backup failed", False, 2)),
        ("AssertionError\n", ErrorLine("AssertionError", False, 1)),
        ("OSError: x has no disk\ncleaning up\n", ErrorLine("OSError: x has no disk", True, 1)),
        ("EOFError\ncleaning up\n", ErrorLine("EOFError", False, 1)),
        ("ssl.SSLError: bad record\ncleaning up\n", ErrorLine("ssl.SSLError: bad record", True, 1)),
        ("sync: IOException in row 3\ncleaning up\n", ErrorLine("sync: IOException in row 3", True, 1)),
        ("  only\n  indented\n", ErrorLine("indented", False, 2)),
        ("wrote /var/log/error.log\nerrors=0 failed=0\n", ErrorLine("errors=0 failed=0", False, 2)),
        ("error: connection refused\n" + "row\n" * 101, ErrorLine("row", False, 102)),
        ("connection refused\nconnected\nFATAL: no licence\n", ErrorLine("FATAL: no licence", True, 3)),
        ("Error: no\n\x1b[90m    at main (a.js:1)\x1b[39m\n", ErrorLine("Error: no", True, 1)),
        (
            'KeyError: 1\n  File "a.py", line 4\n    os.remove(path)\nFileNotFoundError: out.tmp\n',
            ErrorLine("KeyError: 1", True, 1),
        ),
    ],
)
def test_only_a_line_that_names_a_cause_may_be_merged(output: str, expected: ErrorLine) -> None:
    assert error_line(output) == expected


def test_a_long_line_keeps_its_cause_and_loses_its_token() -> None:
    line = error_line(f"error: pcr_run_{'0f' * 20}_42_7f/1 {'x' * 5_000}: Permission denied").text
    assert (line[:20], line[-17:], len(line)) == ("error: pcr_run_***_4", "Permission denied", ERROR_LINE_LENGTH_MAX)


@pytest.mark.parametrize(("outcome", "text"), [(AttemptState.FAILED, "error: no"), (AttemptState.SUCCEEDED, "")])
def test_only_a_failed_run_has_an_error_line(outcome: AttemptState, text: str) -> None:
    state = cluster("a")
    put(state)
    fired(state, 2_000_000)
    run = only_run(state)
    done(state, finished(run, outcome, output_tail="error: no\n"))
    assert error_line_by_id(state, run.id).text == text
    assert error_line_by_id(ClusterState(), run.id) == error_line_by_id(state, "") == ErrorLine()


@pytest.mark.parametrize(
    "piece",
    ["a", "a.", "a:", "1", " ", "(", "a: ", "aError", "failed to ", "1 ", "\x1b[", "failed:\n", "    a\n", "a\x1b[Ab:"],
)
def test_a_hostile_output_takes_linear_time(piece: str) -> None:
    """A quadratic pattern would take billions of steps."""
    output = "failed " + piece * (60_000 // len(piece)) + "!"
    began_s = time.process_time()
    error_line(output)
    error_line(output.removeprefix("failed "))
    assert time.process_time() - began_s < 3


@pytest.mark.parametrize("order", ["abc", "bca", "cab"])
def test_the_error_line_of_a_run_with_shards_is_that_of_the_shard_that_its_reason_names(order: str) -> None:
    state = cluster("a", "b", "c")
    put(state, mode=Mode.PARALLEL)
    fired(state, NOW + SECOND)
    place(state)
    shards = {run.member: run for run in state.runs.values() if run.parent}
    for name in order:
        failure = {"exit_code": ord(name), "output_tail": f"error: only on {name}"}
        done(state, finished(shards[f"id-{name}"], AttemptState.FAILED, **failure))
    place(state)
    run = run_row(state, shards["id-a"].parent)
    named = words(run.reason).partition("; ")[2][0]
    assert error_line_by_id(state, run.id).text == f"error: only on {named}"
    row = row_of_run(state, run)
    assert (row.last_line, row.exit_code) == (f"error: only on {named}", ord(named))
