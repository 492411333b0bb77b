"""Conditions: their language, and jobs that start once each time their condition becomes true."""

from __future__ import annotations

import json
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.apply import apply, apply_proposal
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused
from peercron.core.commands import Proposal
from peercron.core.commands.jobs import PauseJob, PutJob
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.expressions.state_conditions import ConditionError, holds, keys, parse
from peercron.core.limits import CONDITION_DEPTH_MAX, CONDITION_VALUE_BYTES_MAX, LISTENERS_MAX
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import ConditionTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.runs.lookups import entries_of, runs_of
from peercron.core.reasons import words
from peercron.formats.wire.snapshot import blocks, digest, freeze, read_snapshot
from tests.core.builders import NOW, all_runs, cluster, complaint, definition, done, finished, info, job, only_run, put

LOW = ConditionTrigger('state("stock") < 10')

VALUES = {
    "nine": b"9",
    "half": b"0.5",
    "yes": b"true",
    "no": b"false",
    "null": b"null",
    "text": b'"blue"',
    "raw": b"blue sky",
    "list": b"[1]",
    "bytes": b"\xff",
    "nan": b"NaN",
    "long": b"1" * (CONDITION_VALUE_BYTES_MAX + 1),
    "a/b": b"1",
}


def look(namespace: str, key: str) -> bytes | None:
    return VALUES.get(key) if namespace == "default" else None


# The language of conditions.


@pytest.mark.parametrize(
    "text",
    [
        'state("nine") < 10',
        'state("nine") == 9.0 and 9 == state("nine")',
        'state("nine") >= 9 and state("nine") <= 9',
        'not state("nine") < 9',
        'state("nine") - 1 - 1 == 7',
        'state("nine") - (1 - 1) == 9',
        '1 + state("nine") * 2 == 19',
        'state("nine") / 2 == 4.5 and state("nine") % 4 == 1',
        '-state("nine") < -8.5',
        '- -state("nine") == 9',
        'state("yes")',
        'not state("no") and state("yes") == true',
        'state("null") == null and state("none") == null',
        'state("text") == "blue" and state("text") == \'blue\'',
        'state("raw") == "blue sky"',
        'state("text") < "red"',
        'exists("nine") and not exists("none")',
        'exists("default/a/b") and state("default/a/b") == 1',
        'state("no") or state("yes")',
        'state("no") and state("text") < 3 or state("yes")',
        'exists("none") and state("none") < 3 or true',
        'state("nine") != "9" and state("yes") != 1',
        'state("nan") == "NaN"',
        '"\\u00e9" != state("text")',
        '"state" != state("text") and "not" != state("text") and state("text") != "("',
        'state("no") == false and false == state("no") and not state("no") == null',
    ],
)
def test_each_operator_and_function_is_evaluated(text: str) -> None:
    assert holds(text, look) is True


@pytest.mark.parametrize(
    "text",
    [
        'state("none") < 10',
        'state("text") < 10',
        'state("nine") / 0 < 1',
        'not state("nine") / 0 < 1',
        'state("nine")',
        'not state("nine")',
        'state("list") == 1',
        'state("list") != 1',
        'state("bytes") == "x"',
        'state("long") > 1',
        'state("yes") < state("no")',
        'state("nine") and true',
        '-state("text") == 1',
    ],
)
def test_a_condition_that_cannot_be_evaluated_is_false(text: str) -> None:
    assert holds(text, look) is False


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "column 1: a value is missing at the end"),
        ('state("a") <', "column 13: a value is missing at the end"),
        ('state("a") < 1 < 2', "column 16: comparisons do not chain; write a < b and b < c"),
        ('state("a") & 1', "column 12: unexpected character '&'"),
        ('state("a < 1', "column 7: the quotes are not closed"),
        ('state("a" < 1', "column 11: expected ')', found '<'"),
        ("state(a) < 1", 'column 7: state needs a key in quotes: state("stock") or state("namespace/stock")'),
        ('(state("a") < 1', "column 16: expected ')' at the end"),
        ('state("a") 3', "column 12: '3' is not expected here"),
        ("__import__('os')", "column 1: '__import__' is not a value; expected"),
        ('state("a") == 007', "column 15: '007' is not a value; expected"),
        ("1 < 2", 'must read a key with state("key") or exists("key")'),
        ('state("\\x") < 1', "is not a JSON string"),
        ("(" * 40, f"nested more than {CONDITION_DEPTH_MAX} levels deep"),
        ("not " * 40, f"nested more than {CONDITION_DEPTH_MAX} levels deep"),
    ],
)
def test_a_syntax_error_names_its_column(text: str, message: str) -> None:
    with pytest.raises(ConditionError) as caught:
        parse(text)
    assert message in str(caught.value)


@pytest.mark.parametrize(("opened", "closed"), [("(", ")"), ("not ", ""), ("-", "")])
def test_the_nesting_of_a_condition_is_limited(opened: str, closed: str) -> None:
    most = CONDITION_DEPTH_MAX - 1
    parse(opened * most + 'state("nine")' + closed * most)
    with pytest.raises(ConditionError, match="levels deep"):
        parse(opened * (most + 1) + 'state("nine")' + closed * (most + 1))


def test_a_value_of_the_largest_size_is_read() -> None:
    for size, is_read in ((CONDITION_VALUE_BYTES_MAX, True), (CONDITION_VALUE_BYTES_MAX + 1, False)):
        assert holds('state("text") != ""', lambda _, __, size=size: b"x" * size) is is_read  # type: ignore[misc]


def test_the_keys_of_a_condition_are_listed_once_in_their_order() -> None:
    node = parse('state("b") + state("ops/a/c") > 1 and not exists("b")')
    assert keys(node) == (("default", "b"), ("ops", "a/c"))


@given(st.text('state("k")<>=!+-*/%() \'exists12.5andornottruefalse', max_size=60))
def test_any_text_is_parsed_or_refused(text: str) -> None:
    try:
        assert keys(parse(text))
    except ConditionError:
        return
    holds(text, look)


@given(st.integers(-20, 20), st.integers(-20, 20), st.integers(1, 20))
def test_arithmetic_matches_python(a: int, b: int, c: int) -> None:
    values = {"a": a, "b": b, "c": c}
    for text in ("a + b * c < a - b", "a - b - c >= 0 or a * b == c", "not (a < b and b < c) or a % c != b / c"):
        condition = "".join(f'state("{word}")' if word in values else word for word in _words(text))
        expected = eval(text, {}, values)
        assert holds(condition, lambda _, key: json.dumps(values[key]).encode()) is expected


def _words(text: str) -> list[str]:
    found = [""]
    for sign in text:
        found += [sign, ""] if not sign.isalpha() else []
        found[-1] += sign if sign.isalpha() else ""
    return found


# Jobs with a condition.


def write(state: ClusterState, value: object, key: str = "stock") -> None:
    done(state, PutKey("default", key, json.dumps(value).encode()))


def waiting(trigger: ConditionTrigger = LOW, overlap: Overlap = Overlap.QUEUE_ALL) -> ClusterState:
    state = cluster("a", "b")
    put(state, trigger=trigger, overlap=overlap, is_forbid_explicit=overlap is Overlap.FORBID)
    return state


def end(state: ClusterState) -> None:
    done(state, finished(only_run(state)))


def test_a_condition_that_becomes_true_starts_the_job_once() -> None:
    state = waiting()
    write(state, 20)
    assert not state.runs
    write(state, 9)
    run = only_run(state)
    assert run.id == f"{job(state).uid}/e{state.index}"
    assert (run.slot_ms, run.manual, run.state) == (NOW, False, RunState.RUNNING)
    assert words(run.cause) == f"the condition became true when key default/stock changed at revision {state.index}"
    for value in (8, 9, 3):
        write(state, value)
    assert len(all_runs(state)) == 1
    write(state, 10)
    write(state, 9)
    assert len(all_runs(state)) == 2


def test_a_condition_that_is_already_true_does_not_start_the_job() -> None:
    state = cluster("a")
    write(state, 1)
    put(state, trigger=LOW)
    write(state, 2)
    assert not state.runs
    put(state, trigger=ConditionTrigger('state("stock") < 5'))
    write(state, 3)
    assert not state.runs


def test_increments_deletions_and_expiries_of_a_key_can_make_a_condition_true() -> None:
    state = waiting(ConditionTrigger('not exists("stock") or state("stock") > 2'))
    done(state, IncrKey("default", "stock", 1))
    assert not state.runs
    done(state, IncrKey("default", "stock", 5))
    end(state)
    write(state, 0)
    done(state, DeleteKey("default", "stock"))
    end(state)
    lease = done(state, PutKey("default", "stock", b"0", ttl_ms=1_000)).index
    done(state, ExpireLease(lease))
    end(state)
    assert len(all_runs(state)) == 3


def test_a_condition_reads_several_keys() -> None:
    state = waiting(ConditionTrigger('state("a") + state("ops/b") > 10'))
    write(state, 6, "a")
    done(state, PutKey("ops", "b", b"5"))
    assert words(only_run(state).cause).startswith("the condition became true when key ops/b")
    assert list(state.listening) == ["key default/a", "key ops/b"]


def test_the_overlap_policy_applies_to_conditions() -> None:
    state = waiting(overlap=Overlap.FORBID)
    for value in (9, 20, 9):
        write(state, value)
    (skipped,) = entries_of(state, job(state).uid)
    assert skipped.run_id == f"{job(state).uid}/e{state.index}"
    assert (skipped.outcome, skipped.manual) == (RunState.SKIPPED, False)
    end(state)
    assert [run.id for run in runs_of(state, job(state).uid)] == [f"{job(state).uid}/e{state.index - 3}"]


def test_a_paused_job_with_forbid_skips_its_condition() -> None:
    state = waiting(overlap=Overlap.FORBID)
    done(state, PauseJob("default/job"))
    write(state, 1)
    (skipped,) = entries_of(state, job(state).uid)
    assert (
        words(skipped.reason)
        == f"the job was paused; the condition became true when key default/stock changed at revision {state.index}"
    )
    assert not state.runs


def test_one_write_starts_all_jobs_that_wait_for_the_key() -> None:
    state = cluster("a")
    for name in ("x", "y", "z"):
        put(state, name, trigger=LOW)
    planner = Planner(state)
    write(state, 1)
    assert len(state.runs) == 3
    assert len(state.unplaced) == 2
    for command in planner.plan(NOW):
        if type(command).__name__ == "PlaceRun":
            done(state, command)
    assert not state.unplaced


def test_the_number_of_jobs_per_key_is_limited() -> None:
    state = cluster("a")
    for number in range(LISTENERS_MAX):
        put(state, f"job{number}", trigger=LOW)
    verdict = apply(state, PutJob(definition("more", trigger=LOW)), NOW)
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.LIMIT
    put(state, "job0", trigger=LOW, timeout_ms=5)
    put(state, "other", trigger=ConditionTrigger('exists("other")'))


def test_a_job_with_an_invalid_condition_is_refused() -> None:
    wrong = PutJob(definition(trigger=ConditionTrigger('state("a") <')))
    assert complaint(cluster("a"), wrong) == "when"


def test_a_snapshot_can_hold_a_job_whose_condition_reads_a_key_that_is_not_unicode() -> None:
    state = cluster("a")
    put(state, trigger=ConditionTrigger('state("\\ud800") == 1 or state("stock") == 1'))
    assert read_snapshot(blocks(freeze(state))) == state
    done(state, PutKey("default", "stock", b"1"))
    assert only_run(state).job_key == "default/job"


def test_a_member_that_loads_a_snapshot_starts_the_same_runs() -> None:
    state = waiting()
    write(state, 20)
    again = read_snapshot(blocks(freeze(state)))
    for each in (state, again):
        write(each, 9)
        write(each, 8)
        assert len(all_runs(each)) == 1
    assert digest(state) == digest(again)


def test_a_condition_that_becomes_true_37_times_starts_37_runs_under_any_leader() -> None:
    """Meanwhile sessions end, commands are repeated, and the leader changes."""
    dice, state = Random(37), waiting()
    planner, sessions, crossings, written = Planner(state), {"a": 1, "b": 1}, 0, 0
    write(state, 50)
    low = False
    cross_at = set(dice.sample(range(1_000), 74))
    for number in range(1_000):
        low ^= number in cross_at
        crossings += number in cross_at and low
        value = dice.randrange(10) if low else dice.randrange(10, 99)
        name = dice.choice("ab")
        command = PutKey("default", "stock", str(value).encode())
        proposal = Proposal(f"id-{name}", sessions[name], number, number, command)
        first = apply_proposal(state, proposal, NOW)
        assert isinstance(first, Done)
        written += 1
        for _ in range(dice.randrange(3)):
            assert apply_proposal(state, proposal, NOW) == first
        if dice.random() < 0.05:
            planner.close()
            planner = Planner(state)
        if dice.random() < 0.05:
            done(state, ExpireSession(f"id-{name}", sessions[name]))
            sessions[name] += 1
            done(state, OpenSession(info(name), sessions[name]))
        if dice.random() < 0.02:
            state = read_snapshot(blocks(freeze(state)))
            planner = Planner(state)
        for plan in planner.plan(NOW):
            planner.settle(plan, apply(state, plan, NOW))
        for run in list(state.runs.values()):
            if run.live_attempt is not None:
                done(state, finished(run))
    assert (written, crossings) == (1_000, 37)
    assert state.run_count == 37
    entries = [entry for entry in entries_of(state, job(state).uid) if entry.outcome is RunState.SUCCEEDED]
    assert len(entries) + len(state.runs) == 37
