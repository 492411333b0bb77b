"""A key of a job below the header of another table is refused."""

import re
from pathlib import Path

import pytest

JOB = '[[jobs]]\nname = "a"\nshell = "id"\n'


@pytest.mark.parametrize("words", ["plan -f", "apply -f", "job check"])
def test_a_key_of_the_job_below_its_params_is_refused(shell, tmp_path, words):
    (path := tmp_path / "jobs.toml").write_text(f'{JOB}[jobs.params]\nday = "mon"\nuser = "nobody"\n')
    result = shell(*words.split(), str(path))
    assert (result.exit_code, "jobs.toml:6: `user` stands below [jobs.params]" in result.stderr) == (2, True)


def test_no_example_of_the_manual_has_a_table_that_would_take_an_added_key():
    pages = (Path(__file__).parents[3] / "docs").rglob("*.md")
    assert [page.name for page in pages if re.search(r"^\[+(jobs|defaults)\.", page.read_text(), re.MULTILINE)] == []
