"""The dashboard's scripts are formatted, and pass the linter, the type checker and their unit tests."""

import pytest

from peercron.daemon.http.routes.dashboard import without_comments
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


def test_each_script_is_sent_as_the_same_program():
    scripts = {str(path): path.read_bytes() for path in javascript.DASHBOARD.rglob("*.js")}
    scripts["changed"] = b"const text = `two\n  lines`;"
    pairs = {name: (script.decode(), without_comments(script).decode()) for name, script in scripts.items()}
    assert javascript.tokens_differ(pairs) == ["changed"]


def test_the_type_checker_knows_the_fields_of_the_api(tmp_path):
    (tmp_path / "wrong.js").write_text("/** @param {Api.Status} status */\nconst leader = (status) => status.chief;\n")
    assert "Property 'chief' does not exist" in javascript.check_types(tmp_path)
