"""The ledger checker accepts a correct history and finds each kind of violation."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from tests.e2e.ledger_checker import ExpectedJob, RecorderLine, check_ledgers

Row = dict[str, Any]
JOB = ExpectedJob("tick", 1_000, created_ms=500, from_ms=800, to_ms=3_200, paused_ms=3_600, serial=True)


def history() -> tuple[list[Row], list[RecorderLine]]:
    """Return the ledger rows and the recorded lines of three slots: with one attempt, with two, and with none."""
    rows = [
        {"run": "u/1000", "slot": 1_000, "outcome": "succeeded", "attempts": 1, "token": 11},
        {"run": "u/2000", "slot": 2_000, "outcome": "succeeded", "attempts": 2, "token": 15},
        {"run": "u/3000", "slot": 3_000, "outcome": "skipped", "attempts": 0, "token": None},
    ]
    lines = [
        RecorderLine("start", "u/1000", 1, 11, "n1", 100),
        RecorderLine("end", "u/1000", 1, 11, "n1", 200),
        RecorderLine("start", "u/2000", 1, 13, "n1", 300),
        RecorderLine("beat", "u/2000", 1, 13, "n1", 350),
        RecorderLine("start", "u/2000", 2, 15, "n2", 400),
        RecorderLine("end", "u/2000", 2, 15, "n2", 500),
    ]
    return rows, lines


def violations_after(change: Callable[[list[Row], list[RecorderLine]], object], job: ExpectedJob = JOB) -> list[str]:
    rows, lines = history()
    change(rows, lines)
    return check_ledgers([job], {"tick": rows}, lines).violations


def test_a_correct_history_has_no_violation() -> None:
    rows, lines = history()
    result = check_ledgers([JOB], {"tick": rows}, lines)
    assert result.violations == []
    assert (result.slots, result.attempts, result.second_attempts) == (3, 3, 1)


def change_line(i: int, **change: Any) -> Callable[[list[Row], list[RecorderLine]], None]:
    """Return a function that changes fields of one recorded line."""

    def apply(rows: list[Row], lines: list[RecorderLine]) -> None:
        lines[i] = replace(lines[i], **change)

    return apply


#: Part of the checker's message -> the change to the correct history that must cause this message.
VIOLATIONS: dict[str, Callable[[list[Row], list[RecorderLine]], object]] = {
    "slot 2000 is not in the ledger": lambda rows, lines: rows.__setitem__(slice(1, 2), []),
    "slot 3000 is in the ledger 2 times": lambda rows, lines: rows.append({**rows[2], "run": "u/3000b"}),
    "two slots have the same run u/2000": lambda rows, lines: rows[2].update(run="u/2000", outcome="succeeded"),
    "slot 1500 was not due": lambda rows, lines: rows.append({**rows[2], "run": "u/1500", "slot": 1_500}),
    "slot 5000 was not due": lambda rows, lines: rows.append(
        {**rows[2], "run": "u/5000", "slot": 5_000, "outcome": "missed"}
    ),
    "slot 0 was not due": lambda rows, lines: rows.append({**rows[2], "run": "u/0", "slot": 0}),
    "the ledger says skipped, but an attempt ran": lambda rows, lines: rows[0].update(outcome="skipped"),
    "that attempt did not finish": lambda rows, lines: lines.pop(1),
    "the run is in no ledger": change_line(0, run_id="u/9"),
    "the ledger has only 1 attempts": lambda rows, lines: rows[1].update(attempts=1),
    "attempt 2 overlapped another": lambda rows, lines: lines.insert(
        4, RecorderLine("overlap", "u/2000", 2, 15, "n2", 399)
    ),
    "attempt 1 started 2 times": lambda rows, lines: lines.insert(1, replace(lines[0], at_ns=150)),
    "attempt 1 was still running when 2 started": change_line(3, at_ns=450),
    "its token or number is not larger": change_line(4, token=12),
    "is not larger than that of": change_line(2, token=10),
    "was still running after": change_line(1, at_ns=310),
    "token 11 was granted to": change_line(2, token=11),
}


@pytest.mark.parametrize("violation", VIOLATIONS)
def test_the_checker_finds_each_kind_of_violation(violation: str) -> None:
    found = violations_after(VIOLATIONS[violation])
    assert any(violation in each for each in found), found


def test_slots_after_a_pause_may_be_skipped() -> None:
    assert violations_after(lambda rows, lines: rows.append({**rows[2], "run": "u/5000", "slot": 5_000})) == []


def test_the_checker_finds_an_outcome_that_the_job_does_not_allow() -> None:
    job = replace(JOB, outcomes=frozenset({"succeeded"}))
    found = violations_after(lambda rows, lines: None, job)
    assert any("is not allowed for tick" in each for each in found), found
