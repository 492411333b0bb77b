r"""`plan` notes the \% of a crontab where its backslash reaches a program, and only there."""

import subprocess

import pytest

from peercron.core.model.task_kinds import CommandTask
from peercron.previews.job_preview import notes
from tests.core.builders import NOW, cluster, definition

#: Whether the output of a line has a backslash.
LINES = {
    r'date "+\%Y"': True,
    r"TZ=UTC date -u +'\%F \%T'": True,
    r'/bin/echo "dump-$(date "+\%F").sql"': True,
    r"cd /; /bin/echo `date '+\%F'`": True,
    r"""sh -c 'date "+\%F"'""": True,
    r"stat -c '\%s' /": True,
    r"date +\%Y": False,
    r'echo "dump-$(date +\%F).sql"': False,
    r'echo "`date +\%F`"': False,
    r"sh -c 'date +\%F'": False,
    r'date "+%Y" # not "+\%Y"': False,
    r"echo 5% | grep '\%'": False,
    r""": '$(date "+\%F")'""": False,
}


def noted(**task):
    found = notes(cluster("n1"), definition(task=CommandTask(**task)), NOW, new=True)
    return next((note for note in found if "backslash" in note), "")


@pytest.mark.parametrize(("line", "is_garbage"), LINES.items())
def test_only_a_backslash_that_does_harm_gets_the_note(line, is_garbage):
    for task in ({"shell": line}, {"argv": ("/bin/bash", "-c", line)}, {"script": f"{line}\n"}):
        assert bool(noted(**task)) is is_garbage
    assert not noted(shell=line.replace("\\%", "%"))


@pytest.mark.processes
def test_a_real_shell_agrees():
    assert {line: b"\\" in subprocess.check_output(["/bin/sh", "-c", line]) for line in LINES} == LINES


def test_a_command_has_no_shell_that_removes_the_backslash():
    assert noted(argv=("date", r"+\%Y")) == (
        r"command: `date` gets the backslash of \%, which only a crontab needs; write % without it"
    )


@pytest.mark.parametrize(
    "script",
    [
        r"ssh db 'date +\%F'",
        r"""psql -c "select 1 where a like '5\%'" """,
        r'printf "\\%s" a',
        'crontab - <<"E"\n@daily echo $(date "+\\%F")\nE',
        '#!/usr/bin/perl\ndate "+\\%F"',
    ],
)
def test_a_backslash_for_another_reader_has_no_note(script):
    assert not noted(script=f"{script}\n")
