"""The dashboard's scripts are formatted, and pass the linter, the type checker and their unit tests."""

import pytest

from tests.dashboard import javascript

pytestmark = [
    pytest.mark.lint,
    pytest.mark.skipif(javascript.NPM is None, reason="no npm: the dashboard's scripts are not checked"),
]


def test_the_scripts_are_formatted_and_the_linter_finds_nothing():
    assert javascript.lint() == ""


def test_the_type_checker_finds_nothing():
    assert javascript.check_types() == ""


def test_the_unit_tests_pass():
    assert javascript.run_unit_tests() == ""


def test_the_type_checker_knows_the_fields_of_the_api(tmp_path):
    (tmp_path / "wrong.js").write_text("/** @param {Api.Status} status */\nconst leader = (status) => status.chief;\n")
    assert "Property 'chief' does not exist" in javascript.check_types(tmp_path)
