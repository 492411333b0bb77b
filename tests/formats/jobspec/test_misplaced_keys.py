"""A key of the job below the header of a table that takes any key gets a note."""

import tomllib

import pytest

from peercron.formats.jobspec.commands import seed_command
from peercron.formats.jobspec.misplaced_keys import NOTES_MAX, misplaced_keys

JOB = '[[jobs]]\nname = "a"\n'


@pytest.mark.parametrize(
    "header",
    [
        "[jobs.params]",
        '  [ "jobs" . env ]  # it\'s here',
        "[defaults.env]",
        "[jobs.http.headers]",
        "[jobs.http.json.order]",
        "[jobs.http.expect.json]",
    ],
)
@pytest.mark.parametrize("pair", ['user = "nobody"', '"timeout"=5', "retry = {max = 3}", "retry.max = 3"])
def test_a_key_of_the_job_is_found_with_its_line(header, pair):
    tomllib.loads(text := f'{JOB}{header}\nday = "mon"\n\n{pair}\n')
    assert [each.line for each in misplaced_keys(text)] == [6]


@pytest.mark.parametrize(
    "rest",
    [
        'params = {user = "x"}\n[jobs.env]\nUSER = "x"',
        '[jobs.params]\nuser = {default = "x"}\nmode = {}\ntimeout.required = true\nname = "x"',
        '[jobs.params.env]\ndescription = "x"',
        'user = "nobody"\n[jobs.params]\nuser = "x"',
        '[jobs.container]\nuser = "x"',
        f'[jobs.params]\n# user = "x"\n{JOB}user = "x"',
        "script = '''\n[jobs.params]\nuser = 1\n'''",
        '[jobs.env]\nCONF = """\\"""\nuser = 1\n"""',
    ],
)
def test_a_key_that_is_meant_gets_no_note(rest):
    tomllib.loads(JOB + rest)
    assert misplaced_keys(JOB + rest) == []


def test_the_notes_know_their_jobs_and_are_limited():
    text = f'{JOB}user = "x"\n' + f'{JOB}[jobs.params]\nuser = "x"\n' * 2 * NOTES_MAX
    assert [each.job for each in misplaced_keys(text)] == list(range(1, NOTES_MAX + 1))


def test_the_file_of_a_seed_gets_its_notes(tmp_path):
    (path := tmp_path / "seed.toml").write_text(f'{JOB}shell = "id"\n[jobs.env]\nuser = "x"\n')
    seed_command(path, (notes := []).append)
    assert [note.partition(" stands")[0] for note in notes] == [f"{path}:5: `user`"]
