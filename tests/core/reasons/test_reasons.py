"""Reason codes: what the state keeps, and what people read."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

import peercron
from peercron.core.reasons import MARK, code_of, coded, first_code, free_text, shortened, stored, words
from peercron.core.reasons.texts import TEXTS
from peercron.core.reasons.texts_of_0_2 import LEVEL_2_TEXTS


def test_two_combined_reasons_become_one_sentence() -> None:
    found = coded("and", coded("no_leader"), coded("misfire_window", 500))
    assert words(found) == (
        "the cluster had no leader when the slot was due, was restored, or its time jumped; "
        "older than the misfire window of 500ms"
    )
    assert stored(2, found) == "no leader with a quorum decided it in time; older than the misfire window of 500 ms"
    assert (code_of(found), first_code(found)) == ("and", "no_leader")


def test_the_state_keeps_plain_strings() -> None:
    assert type(stored(3, coded("job_paused"))) is str
    assert type(stored(2, coded("job_paused"))) is str


@pytest.mark.parametrize("text", ["exit code 1", "", MARK, f"{MARK}oops", f"{MARK}[1]", '["job_paused"]', "{0}"])
def test_free_text_stays_as_it_is(text: str) -> None:
    assert (words(text), code_of(text), stored(2, text)) == (text, "", text)


def test_text_from_outside_cannot_pass_for_a_code() -> None:
    assert words(free_text(3, str(coded("job_paused")))) == '["job_paused"]'
    assert free_text(2, str(coded("job_paused"))) == coded("job_paused"), "release 0.2.0 keeps the text unchanged"


def test_the_code_of_a_later_release_shows_its_arguments() -> None:
    assert words(f'{MARK}["brand_new","a",7]') == "brand_new: a: 7"
    assert words(f'{MARK}["misfire_window","a"]') == "misfire_window: a", "a text where a number was expected"


def test_an_instant_is_written_as_a_date() -> None:
    found = coded("stands_for_all", coded("gap_too_long", 999), 1_767_225_600_000)
    assert words(found).endswith(" since 2026-01-01 00:00:00 UTC")
    assert words(coded("stands_for_all", "a", 10**30)) == f"stands_for_all: a: {10**30}", "no instant has this number"


@pytest.mark.parametrize("name", ['\x1f["overlap"]', '\x1f["no_job",[]]', '\x1f["x",{"a":1}]'])
def test_an_argument_that_looks_like_a_code_can_be_shown(name: str) -> None:
    assert words(coded("no_job", name)).startswith("there is no job ")


def test_a_long_reason_keeps_its_code() -> None:
    short = shortened(coded("waits_for_run", "x" * 600), 512)
    assert (len(short) <= 512, code_of(short)) == (True, "waits_for_run")


def test_a_sequence_of_shards_that_stopped_has_the_sentence_of_0_2_0_in_level_2() -> None:
    assert stored(2, coded("order_stopped", "a", "failed")) == "a failed before it (order)"


@pytest.mark.parametrize(
    ("reason", "sentence"),
    [
        (coded("job_full", 1), "1 attempt of the job is already running (concurrency.per_job)"),
        (coded("job_full", 2), "2 attempts of the job are already running (concurrency.per_job)"),
        (coded("pool_full", "db", 1, 1, 1), "pool db is full: 1 of 1 place is taken, and 1 run waits ahead"),
        (coded("dead_letter", "q", 1), "the run's item is a dead letter in q after 1 delivery"),
        (coded("queue_not_empty", "q", 0), "queue q has 0 items; purge it first"),
    ],
)
def test_a_noun_agrees_with_its_number(reason: str, sentence: str) -> None:
    assert words(reason) == sentence


def test_level_2_keeps_the_plural_after_one_as_release_0_2_0_does() -> None:
    assert stored(2, coded("queue_not_empty", "q", 1)) == "queue q has 1 items; purge it first"
    assert stored(2, coded("queue_not_empty", "q", 2_000)) == "queue q has 2000 items; purge it first"
    assert stored(2, coded("lock_is_semaphore", "l", 1)) == "kind: lock l is in use as a semaphore of 1 permits"


@pytest.mark.parametrize("code", [code for code, text in TEXTS.items() if re.search(r"{\d:[^}]*\|", text)])
def test_each_sentence_with_a_singular_and_a_plural_can_be_written(code: str) -> None:
    reason = coded(code, *[1] * 7)
    assert not words(reason).startswith(f"{code}: 1")
    assert "|" not in words(reason) + stored(2, reason)


def test_each_code_in_the_source_has_a_sentence() -> None:
    source = "".join([path.read_text(encoding="utf-8") for path in Path(peercron.__file__).parent.rglob("*.py")])
    codes = re.findall(r'\bcoded\(\s*"(\w+)"|\brefuse\([\w.]+, Refusal\.\w+, "(\w+)"', source)
    assert len(codes) > 200
    assert {code or refusal for code, refusal in codes} <= TEXTS.keys()


def test_both_texts_of_a_code_take_the_same_arguments() -> None:
    assert LEVEL_2_TEXTS.keys() <= TEXTS.keys()
    for code, text in LEVEL_2_TEXTS.items():
        assert set(re.findall(r"{(\d)", text)) == set(re.findall(r"{(\d)", TEXTS[code])), code
