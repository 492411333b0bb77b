"""A default that arrives in another spelling gets a note."""

from __future__ import annotations

import pytest

from peercron.formats.jobspec.param_spellings import respelled_params

CHANGED = ["1.10", "1e3", "1_000", "0x1F", "0o755", "0b11", "+49", "-0", "inf", "nan", "0.00001", "10:00:00.5"]


@pytest.mark.parametrize("value", [*CHANGED, "2026-01-02T03:04:05Z", "2026-01-02 03:04:05"])
@pytest.mark.parametrize("form", ["v = %s # it's", "v = {default = %s}", "v.choices = [\n1,\n%s\n]", "v=%s"])
@pytest.mark.parametrize("head", ["[[jobs]]\n[jobs.params]\n", "[defaults.params]\n"])
def test_each_spelling_that_changes_gets_a_note(value, form, head):
    (note,) = respelled_params(head + form % value)
    assert f'write "{value}" in quotes' in note.message


@pytest.mark.parametrize(
    "value",
    ["1.5", "1.0", "-3", "true", "2026-01-02", "10:00:00", '"1.10"', '"""\nx = 1.10\n"""', "'a, 1.10,'", "1.1."],
)
def test_other_values_and_keys_get_none(value):
    assert not respelled_params(f"[[jobs]]\ntimeout = 1.50\nparams.v = {value}")


def test_json_gets_the_note_too():
    assert [note.path for note in respelled_params('[{"params":{"v":1.10}}]')] == ["jobs[0].params.v"]
