"""Node filters: an expression selects the right nodes, and a syntax error names its column."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.expressions.node_filter import WhereError, comparisons_of, filter_problem, matches, parse_filter
from peercron.core.limits import WHERE_DEPTH_MAX, WHERE_LENGTH_MAX
from peercron.core.model.members import MemberInfo
from peercron.core.reasons import words

NODES = [
    MemberInfo(name, name, "h:1", "h:2", dc, tags)
    for name, dc, tags in (("a", "fra", (("disk", "ssd"),)), ("b", "fra", ()), ("c", "ams", (("disk", "hdd"),)))
]


def selected(expression: str) -> str:
    """Return the names of the selected nodes."""
    return "".join(node.name for node in NODES if matches(expression, node))


@pytest.mark.parametrize(
    ("expression", "names"),
    [
        ('dc == "fra"', "ab"),
        ("dc != 'fra'", "c"),
        ('name in ("a", "c")', "ac"),
        ('name not in ("a")', "bc"),
        ('tag.disk == ""', "b"),
        ('dc == "fra" and tag.disk == "ssd"', "a"),
        ('dc == "ams" or tag.disk == "ssd"', "ac"),
        ('not dc == "fra"', "c"),
        ('not (dc == "ams" or name == "a")', "b"),
        ('dc == "ams" or dc == "fra" and name == "b"', "bc"),
        ('not not name == "a"', "a"),
    ],
)
def test_an_expression_selects_nodes(expression: str, names: str) -> None:
    assert (selected(expression), filter_problem(expression)) == (names, "")


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("", "column 1: expected name, dc or tag.NAME, but the expression ends"),
        ("rack == 'x'", "column 1: expected name, dc or tag.NAME, found `rack`"),
        ("tag. == 'x'", "column 1: expected name, dc or tag.NAME, found `tag.`"),
        ("and == 'x'", "column 1: expected name, dc or tag.NAME, found `and`"),
        ("dc == fra", "column 7: expected a text in quotes, found `fra`"),
        ("dc 'x'", "column 4: expected ==, != or in, found `'x'`"),
        ("dc not == 'x'", "column 8: expected in, found `==`"),
        ("dc in 'x'", "column 7: expected (, found `'x'`"),
        ("dc in ('x' 'y')", "column 12: expected , or ), found `'y'`"),
        ("(dc == 'x'", "column 11: expected ), but the expression ends"),
        ("dc == 'x' name", "column 11: expected and, or, or the end, found `name`"),
        ("dc == 'x' ; ", "column 11: expected and, or, or the end, found `;`"),
        ("dc == 'x", "column 7: expected a text in quotes, found `'`"),
        ("dc ==   ;", "column 9: expected a text in quotes, found `;`"),
        ("xtag.disk == 'x'", "column 1: expected name, dc or tag.NAME, found `xtag.disk`"),
        ("'dc' == 'x'", "column 1: expected name, dc or tag.NAME, found `'dc'`"),
    ],
)
def test_a_syntax_error_names_its_column_and_selects_no_node(expression: str, expected: str) -> None:
    assert words(filter_problem(expression)) == expected
    assert selected(expression) == ""
    with pytest.raises(WhereError):
        parse_filter(expression)


def test_length_and_depth_are_limited() -> None:
    assert "characters, at most" in words(filter_problem("x" * (WHERE_LENGTH_MAX + 1)))
    for opened, closed in (("not ", ""), ("(", ")")):
        for most, problem in ((WHERE_DEPTH_MAX - 1, ""), (WHERE_DEPTH_MAX, "column {}: nested more than")):
            found = words(filter_problem(opened * most + "dc == 'x'" + closed * most))
            assert found.startswith(problem.format(len(opened) * most + 1))
            assert bool(found) is bool(problem)
    longest = "dc == 'x'".ljust(WHERE_LENGTH_MAX)
    assert (filter_problem(longest), bool(filter_problem(longest + " "))) == ("", True)


TEXTS = st.sampled_from(["a", "b", "fra", "ams", "ssd", ""])
WORDS: dict[str, Callable[[MemberInfo], str]] = {
    "name": lambda node: node.name,
    "dc": lambda node: node.dc,
    "tag.disk": lambda node: dict(node.tags).get("disk", ""),
}
#: (expression, names of the nodes that it must select). The names are computed without the parser.
Meaning = tuple[str, frozenset[str]]
ALL_NAMES = frozenset(node.name for node in NODES)


def _compared(word: str, text: str, mark: str) -> Meaning:
    equal = frozenset(node.name for node in NODES if WORDS[word](node) == text)
    written = {"==": f'{word} == "{text}"', "!=": f"{word} != '{text}'", "in": f'{word} in ("{text}", "zzz")'}[mark]
    return written, ALL_NAMES - equal if mark == "!=" else equal


COMPARED = st.builds(_compared, st.sampled_from(sorted(WORDS)), TEXTS, st.sampled_from(["==", "!=", "in"]))
MEANINGS: st.SearchStrategy[Meaning] = st.recursive(
    COMPARED,
    lambda inner: st.one_of(
        st.builds(lambda one: (f"not ({one[0]})", ALL_NAMES - one[1]), inner),
        st.builds(lambda one, two: (f"({one[0]}) and ({two[0]})", one[1] & two[1]), inner, inner),
        st.builds(lambda one, two: (f"({one[0]}) or ({two[0]})", one[1] | two[1]), inner, inner),
    ),
    max_leaves=5,
)


@given(MEANINGS)
def test_and_or_and_not_match_set_operations(meaning: Meaning) -> None:
    expression, names = meaning
    assert frozenset(selected(expression)) == names


@given(st.text(max_size=40))
def test_any_text_is_parsed_or_reported(text: str) -> None:
    assert filter_problem(text) or parse_filter(text)(NODES[0]) in (True, False)


def test_tests_side_by_side_do_not_count_towards_the_nesting() -> None:
    beside = "dc == 'x' and " * WHERE_DEPTH_MAX
    assert filter_problem(beside + "dc == 'x'") == ""
    assert "nested more than" in words(filter_problem(beside + "not " * WHERE_DEPTH_MAX + "dc == 'x'"))


def test_each_negation_turns_whether_a_comparison_excludes() -> None:
    found = comparisons_of('not (dc == "a" or tag.b != "c") and name not in ("d", "e")')
    assert found == [("dc", {"a"}, True), ("tag.b", {"c"}, False), ("name", {"d", "e"}, True)]
    assert comparisons_of('dc == "a" and') == []
