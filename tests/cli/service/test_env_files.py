"""Files of variables are read as systemd reads them, and an edit touches only its own lines."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.cli.service.env_files import read_variables, with_variables


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("  A = 1 \n; B=2\n# C=3\nnothing\n", {"A": "1"}),
        ("A=1\nA=2", {"A": "2"}),
        ("A=x\\\ny\nB=it's", {"A": "xy", "B": "it's"}),
        ("A='1\nB=2'\n", {"A": "1\nB=2"}),
        ('A="\\$x \\n \\"" \'y\'', {"A": '$x \\n "y'}),
    ],
)
def test_the_rules_of_systemd_apply(text, expected):
    assert read_variables(text) == expected


@given(st.text("a \"'\\$%`#=ü", min_size=1))
def test_a_value_stays_text(value):
    assert read_variables(with_variables("B=1", {"A": value})) == {"B": "1", "A": value}


def test_an_edit_leaves_one_assignment_and_all_other_lines():
    assert with_variables("# x\nA=1\nB='\nA=5'\nA=2\nC=3\n", {"A": "4", "C": ""}) == "# x\nA=4\nB='\nA=5'\n"
