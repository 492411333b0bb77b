"""`apply` gives one result on every version of Python, whatever its Unicode tables and its limit of recursion."""

from __future__ import annotations

import json
import sys
import unicodedata
from pathlib import Path

import pytest

import peercron.core
from peercron.core.apply import apply
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.locks import AcquireLock
from peercron.core.expressions.state_conditions import ConditionError, holds, parse
from peercron.core.limits import JSON_DEPTH_MAX
from peercron.core.model import params
from peercron.core.model.locks import Claim, LockKind
from peercron.core.model.task_kinds import CommandTask, HttpTask
from peercron.core.portable_text import is_printable, is_too_deep, quoted
from peercron.core.queries.flows.step_results import EarlierResults
from peercron.core.reasons import coded
from peercron.core.validation.jobs import flaw
from tests.core.builders import NOW, cluster, definition
from tests.core.validation.test_printable_texts import changes

#: Characters that came with Unicode 15 and 16, and one that is not assigned.
NEW = ("\U0001fa77", "\U0001fae9", "\U00050000")
#: A digit that came with Unicode 15.
KAWI_ONE = "\U00011f51"


def nested(depth: int) -> str:
    return "[" * depth + "]" * depth


def is_accepted(command: AcquireLock | PutJob, level: int) -> bool:
    state = cluster("a")
    state.level = level
    apply(state, command, NOW)
    return bool(state.locks or state.jobs)


@pytest.mark.parametrize("character", NEW)
def test_the_owner_of_a_lock_may_have_new_characters(character: str) -> None:
    command = AcquireLock("default", "m", Claim(f"ann {character}", 10_000, "r"), True, LockKind.MUTEX, 1, "id-a", 1)
    assert is_accepted(command, 5)
    assert is_accepted(command, 4) is character.isprintable()


@pytest.mark.parametrize("field", changes(""))
@pytest.mark.parametrize("character", NEW)
def test_a_job_may_have_new_characters(field: str, character: str) -> None:
    command = PutJob(definition(**changes(character)[field]))
    assert is_accepted(command, 5)
    assert is_accepted(command, 4) is character.isprintable()


def test_the_ranges_agree_with_unicode() -> None:
    #: Format characters that came with Unicode 15.
    later = range(0x13439, 0x13440)
    for point in range(sys.maxunicode + 1):
        character = chr(point)
        if unicodedata.category(character) != "Cn" and point not in later:
            expected = character.isprintable()
        else:
            expected = not (0xFDD0 <= point <= 0xFDEF or point & 0xFFFE == 0xFFFE)
        assert is_printable(character, 5) is expected, hex(point)


def test_only_one_module_of_core_asks_python_what_is_printable() -> None:
    files = Path(peercron.core.__file__).parent.rglob("*.py")
    assert [path.name for path in files if "isprintable" in path.read_text()] == ["portable_text.py"]


@pytest.mark.parametrize("text", ["", "a'b", "ä'", "ä'\"", 'ä"', "ä\\\n\x7f\xa0\u200b\ud800\U000f0000"])
def test_old_characters_are_quoted_as_by_python(text: str) -> None:
    assert quoted(text, 5) == repr(text)


@pytest.mark.parametrize("character", NEW)
def test_a_refusal_shows_new_characters_as_they_are(character: str) -> None:
    assert params.flaw(((character, ""),), CommandTask()) == coded("param_name_invalid", f"'{character}'")


@pytest.mark.parametrize("start", ["1", "1" * 70, "true"])
def test_numbers_and_words_of_a_condition_are_ascii(start: str) -> None:
    with pytest.raises(ConditionError) as caught:
        parse(f'state("a") == {start}{KAWI_ONE}')
    assert caught.value.reason == coded("at_column", 15 + len(start), coded("unknown_character", f"'{KAWI_ONE}'"))


def test_a_condition_that_an_older_level_accepted_still_holds() -> None:
    assert holds('state("a") < ' + "\u0661" * 70, lambda _, __: b"1")


@pytest.mark.parametrize("value", [nested(1_500), "[" * 1_500, " " + "[" * (JSON_DEPTH_MAX + 1)])
def test_a_condition_that_reads_deep_json_is_false(value: str) -> None:
    assert not holds('state("a") != 1', lambda _, __: value.encode())


def test_an_older_level_reads_open_brackets_as_text() -> None:
    assert holds('state("a") != 1', lambda _, __: b"[" * (JSON_DEPTH_MAX + 1), 4)


@pytest.mark.parametrize("depth", [JSON_DEPTH_MAX + 1, 1_500])
def test_a_job_cannot_expect_deep_json(depth: int) -> None:
    job = definition(task=HttpTask("GET", "http://x", expect_json=nested(depth)))
    assert flaw(job) == coded("http_json_too_deep", JSON_DEPTH_MAX)


@pytest.mark.parametrize(("depth", "level"), [(JSON_DEPTH_MAX, 5), (JSON_DEPTH_MAX + 1, 4)])
def test_a_job_may_expect_json_within_the_limit_of_its_level(depth: int, level: int) -> None:
    assert is_accepted(PutJob(definition(task=HttpTask("GET", "http://x", expect_json=nested(depth)))), level)


@pytest.mark.parametrize("text", [json.dumps(['\\"' + "[" * 500]), json.dumps([[]] * 500), "text " + "[" * 500])
def test_only_nesting_counts_as_depth(text: str) -> None:
    assert not is_too_deep(text)


def test_a_deep_result_still_gives_its_plain_values() -> None:
    results = EarlierResults("ops", {"ops/a": f'{{"deep":{nested(8_000)},"rows":5}}'})
    assert results.variables() == {"PEERCRON_FROM_A_ROWS": "5"}
