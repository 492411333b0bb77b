"""`ProblemMemory` keeps a limited number of logged problems, and counts repetitions."""

from __future__ import annotations

import logging

import pytest

from peercron.system.telemetry.recent_warnings import REMEMBERED_MAX, REMEMBERED_PER_EVENT_MAX, ProblemMemory


def logger() -> tuple[logging.Logger, ProblemMemory]:
    memory, log = ProblemMemory(), logging.Logger("x")  # noqa: LOG001 - a logger without other handlers
    log.addHandler(memory)
    return log, memory


def test_repetitions_are_counted_and_problems_are_sorted_by_the_last_one() -> None:
    log, memory = logger()
    log.info("started")
    log.warning("cut", extra={"bytes": 1})
    log.error("lost", extra={"reason": "why"})
    log.warning("cut", extra={"bytes": 1})
    lost, cut = memory.all()
    assert (lost.event, lost.fields, lost.is_error, lost.count) == ("lost", {"reason": "why"}, True, 1)
    assert (cut.event, cut.is_error, cut.count) == ("cut", False, 2)


def test_a_logged_exception_becomes_the_reason_of_its_problem() -> None:
    log, memory = logger()
    try:
        raise ZeroDivisionError("why")
    except ZeroDivisionError:
        log.exception("crashed")
    assert memory.all()[0].fields == {"reason": "ZeroDivisionError: why"}


def test_the_oldest_problem_is_dropped_first() -> None:
    log, memory = logger()
    for n in range(REMEMBERED_MAX + 2):
        log.warning("problem %d", n)
    assert [problem.event for problem in memory.all()] == [f"problem {n}" for n in range(2, REMEMBERED_MAX + 2)]


def test_many_problems_of_one_event_do_not_replace_others() -> None:
    log, memory = logger()
    log.error("import_failed")
    for n in range(REMEMBERED_MAX + 2):
        log.warning("peer_refused", extra={"origin": n})
    assert len(memory.all()) == 1 + REMEMBERED_PER_EVENT_MAX
    assert memory.all()[0].event == "import_failed"


def test_an_invalid_log_call_does_not_fail_its_caller(capsys: pytest.CaptureFixture[str]) -> None:
    log, memory = logger()
    log.warning("%d items", "no")
    assert memory.all() == ()
    assert "%d items" in capsys.readouterr().err, "the mistake must be reported, as by every handler of `logging`"
