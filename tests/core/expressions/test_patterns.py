"""The patterns of params agree with `re`, and take bounded time."""

from __future__ import annotations

import re
from itertools import product
from random import Random

import pytest

from peercron.core.expressions.patterns import matches, size_of
from peercron.core.limits import PATTERN_VALUE_LENGTH_MAX, PATTERNS_SIZE_MAX
from peercron.core.reasons import ReasonError

ATOMS = ("a", "b", "1", ".", "[ab]", "[^a]", "[a-c-]", r"[\d\n]", r"[^\W1]", r"\d", r"\D", r"\w", r"\s", r"\S", r"\.")
REPEATS = ("", "", "", "?", "*", "+", "+?", "{2}", "{0}", "{0,2}", "{1,3}", "{2,}", "{0,}")
TEXTS = ["".join(each) for length in range(4) for each in product("ab1\nä", repeat=length)] + [
    "aaaa",
    "ababa",
    ".",
    "-",
]


def random_pattern(dice: Random, depth: int) -> str:
    def part() -> str:
        is_group = depth and dice.random() < 0.35
        atom = f"({dice.choice(('', '?:'))}{random_pattern(dice, depth - 1)})" if is_group else dice.choice(ATOMS)
        return atom + dice.choice(REPEATS)

    return "|".join("".join(part() for _ in range(dice.randrange(3))) for _ in range(dice.choice((1, 1, 2))))


def test_random_patterns_accept_the_same_texts_as_re() -> None:
    dice = Random(1)
    for _ in range(150):
        pattern = dice.choice(("", "^")) + random_pattern(dice, 2) + dice.choice(("", "$"))
        twin = re.compile(pattern, re.ASCII)
        assert [text for text in TEXTS if matches(pattern, text)] == list(filter(twin.fullmatch, TEXTS)), pattern


@pytest.mark.filterwarnings("ignore::FutureWarning")
def test_any_text_is_refused_as_a_pattern_or_means_what_it_means_to_re() -> None:
    dice = Random(2)
    for _ in range(5_000):
        pattern = "".join(dice.choices("ab1()[]{}|^$*+?.,-:\\d", k=dice.randrange(1, 7)))
        try:
            size_of(pattern)
        except ReasonError:
            continue
        for text in ("", "a", "ab", "1", "-", "aa", pattern):
            assert matches(pattern, text) == bool(re.fullmatch(pattern, text, re.ASCII)), (pattern, text)


@pytest.mark.parametrize(
    "pattern", ["(a+)+b", "(a|a)*b", "(.*){300}b", "(a?){250}a{250}b", "(" * 16 + "a*" + ")*" * 16 + "b"]
)
def test_a_pattern_that_would_stall_re_gets_an_answer(pattern: str) -> None:
    assert size_of(pattern) <= PATTERNS_SIZE_MAX
    assert not matches(pattern, "a" * PATTERN_VALUE_LENGTH_MAX)


@pytest.mark.parametrize("pattern", ["((a{99}){99}){99}", "(){999999999}", "(|){9999,}", "a" * 99_999])
def test_the_size_counts_all_repetitions(pattern: str) -> None:
    assert size_of(pattern) > PATTERNS_SIZE_MAX


@pytest.mark.parametrize(
    ("pattern", "message"),
    [
        ("*.csv", r"unexpected * at character 1; write \* for"),
        ("a)", "unexpected ) at character 2"),
        ("[[:alpha:]]", "unexpected [ at character 2"),
        ("a(b", "the ( at character 2 is not closed"),
        ("[ab", "the [ at character 1 is not closed"),
        ("[z-a]", "z-a at character 2 is not a range"),
        ("a{3,2}", "{3,2} at character 2 is not a range"),
        ("(?i)a", "(? at character 1 is not supported"),
        (r"(a)\1", r"\1 at character 4 is not supported"),
        ("a\\", "\\ at character 2 is not supported"),
        ("(" * 500, "the group at character 17 is nested more than 16 deep"),
    ],
)
def test_an_invalid_pattern_is_refused_with_the_place(pattern: str, message: str) -> None:
    with pytest.raises(ReasonError, match=re.escape(message)):
        size_of(pattern)
