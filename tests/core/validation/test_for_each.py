"""A job with `for_each` is refused with the key that is wrong."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.model.params import DeclaredParam
from peercron.core.model.policies import Mode, Overlap
from peercron.core.reasons import code_of, words
from peercron.core.validation.for_each import flaw_of_elements, flaw_of_request
from peercron.core.validation.jobs import flaw
from tests.core.apply.flows.part_cluster import CONVERT, FILES
from tests.core.builders import definition


def declaring(**keys):
    return definition(**CONVERT, declared_params=(DeclaredParam("file", **keys),))


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"mode": Mode.SLICE}, "not_in_slices"),
        ({"mode": Mode.SINGLE}, "allowed_only_with"),
        *[(each, "for_each_with") for each in ({"shards": 2}, {"count": 2}, {"order": ("a",)}, {"sync": True})],
        ({"overlap": Overlap.ALLOW}, "for_each_side_by_side"),
        ({"queue": "default/work"}, "for_each_side_by_side"),
        ({"after": ()}, "for_each_step"),
        ({"after": ("default/other",)}, "for_each_step"),
        ({"for_each": replace(FILES, result="")}, "chars_range"),
        ({"for_each": replace(FILES, result="a\n")}, "printable_max"),
        ({"for_each": replace(FILES, param="a-b")}, "for_each_param"),
        ({"params": (("FILE", "a"),)}, "for_each_param_case"),
    ],
)
def test_a_wrong_key_is_named(changes, code):
    problem = flaw(definition(**CONVERT | changes))
    assert (code_of(problem), words(problem)[:8]) == (code, "for_each")


def test_only_the_param_of_the_element_may_be_required():
    other = definition(**CONVERT, declared_params=(DeclaredParam("day", required=True),))
    assert (flaw(declaring(required=True)), code_of(flaw(other))) == ("", "param_required_unattended")


@pytest.mark.parametrize(
    ("keys", "element"),
    [({"required": True}, ""), ({"choices": ("a",)}, "b"), ({"pattern": "a+"}, "b"), ({"pattern": "a+"}, "a" * 513)],
)
def test_an_element_must_fit_its_declaration_in_a_list_and_by_hand(keys, element):
    job = declaring(**keys)
    assert "element 7 of the list" in words(flaw_of_elements(job, (), {0: "a", 7: element}))
    assert flaw_of_request(job, (("file", element),))
    assert flaw_of_elements(job, (), {0: "a"}) == flaw_of_request(job, (("file", "a"),)) == ""
    assert code_of(flaw_of_request(job, ())) == "element_required"


def test_an_element_must_fit_beside_the_other_params():
    assert "element 1 " in words(flaw_of_elements(declaring(), (("day", "x" * 9_000),), {0: "a", 1: "y" * 9_000}))


def test_a_usual_pattern_checks_the_longest_list_and_a_huge_one_is_not_tried():
    elements = {n: f"{n:05}" for n in range(2_048)}
    assert flaw_of_elements(declaring(pattern="[0-9a-f]{1,64}"), (), elements) == ""
    assert code_of(flaw_of_elements(declaring(pattern="[0-9]{1,900}"), (), elements)) == "elements_unchecked"
