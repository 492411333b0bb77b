"""A reader gets placeholders for the values that may be secret, and each placeholder is recognized as input."""

from peercron.formats.jobspec.hidden_values import (
    CHANGED,
    HIDDEN,
    hidden,
    hidden_pair,
    keys_with_placeholders,
    with_made_up_values,
)

REFERENCE = {"file": "/run/key"}
HEADERS = {"X-Key": "pw", "X-File": REFERENCE, "Content-Type": "application/json"}
JOB = {
    "command": ["psql", "pg://ann:pw@db", "a <hidden> b"],
    "env": {"A": "pw", "B": REFERENCE},
    "ping": "https://watch.example/pw",
    "http": {"headers": HEADERS},
    "params": {"to": "pg://ann:public@db"},
    "priority": 3,
}


def test_values_are_hidden_and_references_and_params_stay():
    assert hidden(JOB) == JOB | {
        "command": ["psql", f"pg://ann:{HIDDEN}@db", "a <hidden> b"],
        "env": {"A": HIDDEN, "B": REFERENCE},
        "ping": HIDDEN,
        "http": {"headers": HEADERS | {"X-Key": HIDDEN}},
    }
    assert HEADERS["X-Key"] == "pw"
    assert hidden({"shell": "true"}) == {"shell": "true"}


def test_a_comparison_marks_only_the_values_that_have_changed():
    before, after = hidden_pair(JOB, JOB | {"env": {"A": "another", "B": REFERENCE, "C": "new"}, "priority": 4})
    assert before == hidden(JOB)
    assert after == before | {"env": {"A": CHANGED, "B": REFERENCE, "C": HIDDEN}, "priority": 4}


def test_each_placeholder_is_found_until_it_has_a_made_up_value():
    assert list(keys_with_placeholders(hidden(JOB))) == ["command[1]", "env.A", "ping", "http.headers.X-Key"]
    assert list(keys_with_placeholders(JOB)) == []
    assert list(keys_with_placeholders(with_made_up_values(hidden(JOB)))) == []
