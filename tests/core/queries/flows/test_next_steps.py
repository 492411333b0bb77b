"""`decide` starts a step of a flow, skips it, or lets it wait until more steps have ended."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.model.dependencies import NOT_NEEDED
from peercron.core.model.flows import Flow, Step
from peercron.core.model.policies import Require
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.flows.next_steps import Decision, decide, new_ends, origin, steps_to_retry
from peercron.core.queries.flows.packed_flows import KnownFlow
from peercron.core.reasons import coded, words
from tests.core.builders import NOW, cluster, definition, done, put

LIVE = Step("1/1")
GOOD = Step("1/1", state=RunState.SUCCEEDED, ended_ms=NOW)
BAD = Step("2/1", state=RunState.FAILED, ended_ms=NOW, failed=True)
TIMED_OUT = Step("3/1", state=RunState.TIMED_OUT, ended_ms=NOW, failed=True)
CANCELLED = Step("4/1", state=RunState.CANCELLED, ended_ms=NOW)
NEEDLESS = Step("5/1", state=RunState.SKIPPED, ended_ms=NOW, needless=True)
UNNEEDED = Decision(NOT_NEEDED, needless=True)
SUCCESS, DONE, FAILURE, ANY = Require.ALL_SUCCEEDED, Require.ALL_DONE, Require.ANY_FAILED, Require.ANY_SUCCEEDED


def unmet(text: str, require: Require, *, failed: bool) -> Decision:
    return Decision(coded("upstream", text, require.value), failed=failed)


@pytest.mark.parametrize(
    ("require", "before", "expected"),
    [
        (SUCCESS, (GOOD, LIVE), None),
        (SUCCESS, (GOOD,), None),
        (SUCCESS, (GOOD, GOOD), Decision()),
        (SUCCESS, (GOOD, BAD), unmet("b failed", SUCCESS, failed=True)),
        (SUCCESS, (BAD, TIMED_OUT), unmet("a failed, b timed_out", SUCCESS, failed=True)),
        (SUCCESS, (GOOD, CANCELLED), unmet("b cancelled", SUCCESS, failed=False)),
        (SUCCESS, (GOOD, NEEDLESS), Decision()),
        (SUCCESS, (NEEDLESS, NEEDLESS), UNNEEDED),
        (DONE, (BAD, LIVE), None),
        (DONE, (BAD, CANCELLED), Decision()),
        (DONE, (NEEDLESS, NEEDLESS), UNNEEDED),
        (FAILURE, (BAD, LIVE), None),
        (FAILURE, (GOOD, BAD), Decision()),
        (FAILURE, (GOOD, CANCELLED), UNNEEDED),
        (ANY, (GOOD, LIVE), Decision()),
        (ANY, (BAD, LIVE), None),
        (ANY, (BAD, CANCELLED), unmet("a failed, b cancelled", ANY, failed=True)),
        (ANY, (CANCELLED, CANCELLED), unmet("a cancelled, b cancelled", ANY, failed=False)),
    ],
)
def test_a_step_reacts_to_the_ends_of_the_steps_before_it(
    require: Require, before: tuple[Step, ...], expected: Decision | None
) -> None:
    named = {f"default/{name}": step for name, step in zip("ab", before, strict=False)}
    assert decide(require, None, named, awaited=2) == expected


def test_a_step_that_has_run_waits_until_all_steps_before_it_have_run_again() -> None:
    ran = Step("9/1", after=("1/1", "2/1"))
    again, other = (
        Step("1/m7", state=RunState.SUCCEEDED, ended_ms=NOW),
        Step("2/m8", state=RunState.FAILED, ended_ms=NOW),
    )
    assert new_ends(SUCCESS, ran, {"a": again, "b": BAD}) == {"a": again}
    assert decide(SUCCESS, ran, {"a": again, "b": BAD}, awaited=2) is None
    assert decide(DONE, ran, {"a": again, "b": other}, awaited=2) == Decision()
    late = Step("3/1", state=RunState.SUCCEEDED, ended_ms=NOW)
    assert new_ends(DONE, ran, {"a": again, "c": late}) == {"a": again}, "the step did not wait for job c"


def test_with_any_succeeded_a_step_runs_after_each_success_and_ignores_later_failures() -> None:
    ran = Step("9/1", after=("1/1",))
    assert decide(ANY, ran, {"a": GOOD, "b": LIVE}, awaited=2) is None
    assert decide(ANY, ran, {"a": GOOD, "b": BAD}, awaited=2) is None
    assert decide(ANY, ran, {"a": BAD, "b": TIMED_OUT}, awaited=2) is None
    late = Step("2/1", state=RunState.SUCCEEDED, ended_ms=NOW)
    assert decide(ANY, ran, {"a": GOOD, "b": late}, awaited=2) == Decision()


def test_a_skipped_step_names_the_first_cause() -> None:
    first = coded("upstream", "load failed", "all_succeeded")
    for _ in range(2):
        skipped = Step("2/1", state=RunState.SKIPPED, ended_ms=NOW, reason=first, failed=True)
        decision = decide(SUCCESS, None, {"default/a": skipped}, awaited=1)
        assert decision is not None
        assert words(decision.why_not) == "a skipped (require = all_succeeded); the first cause: load failed"
        assert origin(decision.why_not) == "load failed"
        first = decision.why_not
    assert origin("the job is paused") == "the job is paused"


def test_a_retry_runs_the_unsuccessful_steps_and_those_after_them() -> None:
    state = cluster("a")
    for name, after in (("a", ()), ("b", ("a",)), ("c", ("a",)), ("d", ("b",)), ("e", ("c",))):
        put(state, name, trigger=ManualTrigger(), after=tuple(f"default/{each}" for each in after))
    steps = {"a": GOOD, "b": GOOD, "c": BAD, "d": NEEDLESS, "e": NEEDLESS, "gone": BAD}
    flow = Flow("1/1", "1", "default/a", NOW, NOW)
    known = KnownFlow(flow, {f"default/{name}": step for name, step in steps.items()})
    assert steps_to_retry(state, known) == ["default/c", "default/e"]
    assert steps_to_retry(state, known, "default/b") == ["default/b", "default/d"]
    assert steps_to_retry(state, known, "default/gone") == []
    done(state, PutJob(definition("b", trigger=ManualTrigger())))
    done(state, PutJob(definition("d", trigger=ManualTrigger())))
    assert steps_to_retry(state, known, "default/b") == [], "b belongs to another flow by now"
    assert steps_to_retry(state, KnownFlow(replace(flow, job_key="default/gone"), known.steps)) == []
