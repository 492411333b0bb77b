"""A key of the job below another table, and a default that arrives in another spelling, get a note."""

import tomllib

import pytest

from peercron.formats.jobspec.commands import seed_command
from peercron.formats.jobspec.likely_slips import MORE_SLIPS, NOTES_MAX, likely_slips, notes_on_files

CHANGED = ["1.10", "1e3", "1_000", "0x1F", "0o755", "0b11", "+49", "-0", "inf", "nan", "0.00001", "10:00:00.5"]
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
    assert [each.line for each in likely_slips(text)] == [6]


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
    assert likely_slips(JOB + rest) == []


def test_the_notes_know_their_jobs_and_are_limited():
    text = f'{JOB}user = "x"\n' + f'{JOB}[jobs.params]\nuser = "x"\n' * 2 * NOTES_MAX
    assert [each.job for each in likely_slips(text)] == list(range(1, NOTES_MAX + 1))


def test_the_file_of_a_seed_gets_its_notes(tmp_path):
    (path := tmp_path / "seed.toml").write_text(f'{JOB}shell = "id"\n[jobs.env]\nuser = "x"\n[jobs.params]\nv = 1.10')
    seed_command(path, (notes := []).append)
    key, value = notes
    assert key.startswith(f"{path}:5: `user` stands")
    assert value.startswith(f'{path}:7: job a: params.v: 1.10 arrives as "1.1"')


def test_jobs_with_their_names_in_the_header_get_their_own_notes():
    text = '[jobs.env]\nuser = "x"\n[jobs.b]\nuser = "x"\n[jobs.b.params]\nuser = "y"\n[jobs."c+".env]\nuser = "x"'
    assert [(each.job, each.line) for each in likely_slips(text)] == [(2, 8)]


@pytest.mark.parametrize("value", [*CHANGED, "2026-01-02T03:04:05Z", "2026-01-02 03:04:05"])
@pytest.mark.parametrize("form", ["v = %s # it's", "v = {default = %s}", "v.choices = [\n1,\n%s\n]", "v=%s"])
@pytest.mark.parametrize("head", ["[[jobs]]\n[jobs.params]\n", "[defaults.params]\n"])
def test_each_spelling_that_changes_gets_a_note(value, form, head):
    (note,) = likely_slips(head + form % value)
    assert f'write "{value}" in quotes' in note.note


@pytest.mark.parametrize(
    "value",
    ["1.5", "1.0", "-3", "true", "2026-01-02", "10:00:00", '"1.10"', '"""\nx = 1.10\n"""', "'a, 1.10,'", "1.1."],
)
def test_other_values_and_keys_get_none(value):
    assert not likely_slips(f"[[jobs]]\ntimeout = 1.50\nparams.v = {value}")


def test_json_gets_the_note_too():
    (slip,) = likely_slips('[{}, {"env": {\n"a.b": "c"}, "params": {"v": {"choices":\n[1.10]\n}}}]')
    assert (slip.line, slip.job, slip.note.partition(":")[0]) == (3, 1, "params.v.choices")


def test_one_line_can_have_both_slips():
    key, value = likely_slips('[jobs]\r\nname = "a"\r\n[jobs.params]\r\ntimeout = 1.50\r\n')
    assert (key.line, key.note.split()[0], value.line, value.note.split()[2]) == (4, "`timeout`", 4, "params.timeout:")


def test_a_field_of_a_request_is_no_param():
    assert not likely_slips(JOB + "http = {json = {params = {v = 1.10}}}")


def test_a_last_note_says_that_more_are_left_out():
    text = f'{JOB}[jobs.params]\nuser = "x"\n' * NOTES_MAX
    *notes, last = notes_on_files([("a.toml", text), ("b.toml", text)])
    assert (notes, last) == (list(notes_on_files([("a.toml", text)])), f"b.toml:4: {MORE_SLIPS}")
