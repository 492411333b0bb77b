"""A key of the job below the header of a table that takes any key is refused."""

from __future__ import annotations

from pathlib import Path

import pytest

from peercron.errors import ConfigError
from peercron.formats.jobspec.commands import seed_command
from peercron.formats.jobspec.jobs_toml import parse_jobs, to_toml

JOB = '[[jobs]]\nname = "a"\nshell = "id"\n'


def test_a_user_below_the_variables_is_refused_with_its_file_and_line(tmp_path: Path) -> None:
    (path := tmp_path / "jobs.toml").write_text(JOB + '[jobs.env]\nA = "b"\nuser = "nobody"\n')
    with pytest.raises(ConfigError, match=r'jobs.toml:6: `user` stands below \[jobs.env\].* "user"'):
        seed_command(path)


@pytest.mark.parametrize(
    "text",
    [
        JOB + "[jobs.params]\ntimeout = 5",
        JOB + "[ jobs . 'env' ] # variables\r\n\r\n  retry.max = 3",
        JOB + "[jobs.http.headers]\nnotify = 'ops'",
        JOB + "[jobs.http.json]\nlist = [\n[1]\n]\nschedule = '@daily'",
        JOB + "[[jobs.http.json.rows]]\npaused = true",
        JOB + "[jobs.http.expect.json]\nschedule = '@daily'",
        "[defaults.env]\nuser = 'nobody'",
        "[jobs.'a.b']\nshell = 'id'\n[jobs.'a.b'.env]\nuser = 'nobody'",
    ],
)
def test_each_table_that_takes_any_key_refuses_those_of_a_job(text: str) -> None:
    with pytest.raises(ConfigError, match="stands below"):
        parse_jobs(text)


@pytest.mark.parametrize(
    "text",
    [
        JOB + '[jobs.env]\n"user" = "app"\nUSER = "app"',
        JOB + "env = {user = 'app'}\nparams.timeout = 5",
        JOB + "[jobs.params]\nname = 'b'\ncommand = 'c'\ntext = '''\nuser = 1\n'''\n# user = 2",
        JOB + "[jobs.params.day]\ndescription = 'a day'",
        JOB + "[jobs.env.DSN]\nenv = 'DSN'",
        JOB + "[jobs.env]\nA = 'b'\n[[jobs]]\nuser = 'nobody'",
        JOB + "script = '''\n[jobs.env]\n'''\nuser = 'nobody'",
        "[jobs.env]\nshell = 'env'\nuser = 'nobody'",
        "[tool.env]\nuser = 'app'",
        "[env]\nuser = 'app'",
        to_toml({"jobs": [{"env": {"user": "app"}, "params": {"timeout": "5"}, "script": "[jobs.env]\nuser = 1\n"}]}),
    ],
)
def test_a_name_that_cannot_be_a_misplaced_key_is_accepted(text: str) -> None:
    assert parse_jobs(text)
