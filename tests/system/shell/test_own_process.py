"""`plan` notes a job that finds itself among the processes, and its advice ends that."""

import pytest

from peercron.core.model.task_kinds import CommandTask
from peercron.previews.job_preview import notes
from tests.core.builders import NOW, cluster, definition


def noted(name="nightdump", **task):
    found = notes(cluster("n1"), definition(name, task=CommandTask(**task)), NOW, new=True)
    return next((note for note in found if " finds " in note), "")


def test_an_inline_script_that_asks_for_the_name_of_its_job_finds_itself():
    script = "# pgrep -f nightdump\nif pgrep -f nightdump >/dev/null; then exit; fi\n"
    assert noted(script=script) == (
        'script: line 2: `pgrep` finds this script itself, because its copy is named nightdump; set script_name = "job"'
    )
    assert not noted(script=script, script_name="job")
    assert not noted("other", script=script)
    assert "named nightdump.sh" in noted("other", script=script, script_name="nightdump.sh")
    assert noted("job", script="pgrep -f job\n").endswith('"task"')


@pytest.mark.parametrize(
    "script",
    [
        "/usr/bin/pkill -9 -f night",
        "sudo pkill --signal TERM --full nightdump",
        '[ -n "$(pgrep -af "[n]ightdump")" ] && exit',
        "n=`pgrep -fc nightdump`",
        "pgrep -u $USER -if 'other|NIGHT.*p$'",
        "pgrep nightdump -f 2>&1",
        "ps aux | grep nightdump | grep -v grep",
        "ps -ef |\n grep -q '[n]ightdump'",
        "ps -eo pid,args | grep -v grep | grep -w nightdump",
        "ps ax | grep nightdump | wc -l",
        '#!/usr/bin/python3\nsubprocess.run(["pgrep", "-f", "nightdump"], check=False)',
        "#!/usr/bin/python3\nos.system('pgrep -f nightdump')",
        "#!/usr/bin/perl\nexit if `ps aux | grep [n]ightdump`;",
    ],
)
def test_other_ways_to_ask_get_the_note(script):
    assert noted(script=f"{script}\n")
    assert not noted(script=f"{script}\n", script_name="job")


@pytest.mark.parametrize(
    "script",
    [
        "pgrep nightdump",
        "pgrep -xf nightdump",
        "pgrep -Af nightdump",
        "pgrep -f nightdump.py",
        "pgrep -f ^nightdump",
        "pgrep -f /opt/nightdump",
        "pgrep -f -u postgres nightdump",
        'pgrep -f "$PROGRAM"',
        "pgrep -f nightdump | grep -v $$",
        "pgrep -f 'nightdump('",
        "pgrep -f '(.*.*)*(n?){999}x'",
        "pgrep -f",
        "echo pgrep -f nightdump",
        "echo '$(pgrep -f nightdump)'",
        "ssh db pgrep -f nightdump",
        "ps -e | grep '[n]ightdump'",
        "ps -eo comm | grep '[n]ightdump'",
        "ps aux | grep -w '[n]ight'",
        "ps aux | grep '[n]ightdump' | grep -v /bin/sh",
        "ps aux; grep '[n]ightdump' /a",
        "#!/usr/bin/python3\n# os.system('pgrep -f nightdump')",
    ],
)
def test_a_script_that_does_not_find_itself_has_no_note(script):
    assert not noted(script=f"{script}\n")


def test_a_script_with_a_name_of_its_own_may_count_itself_as_it_does_by_hand():
    assert not noted(script='[ "$(pgrep -cf dump.sh)" -gt 1 ] && exit\n', script_name="dump.sh")


@pytest.mark.parametrize(
    ("task", "ending"),
    [
        ({"shell": "pgrep -f dump.py || dump.py"}, "move it into `script`"),
        ({"shell": "pgrep -f '[d]ump.py' || dump.py"}, "move it into `script`"),
        ({"shell": "pgrep -f nightdump || exit"}, 'move it into `script`, and set script_name = "job"'),
        ({"argv": ("nice", "bash", "-ec", "pkill -f dump.py; date")}, "move it into `script`"),
        ({"shell": "pgrep -f '[d]ump.py' || date"}, None),
        ({"shell": "pgrep -f '[n]ightdump' || date"}, None),
        ({"shell": "ps aux | grep dump.py | grep -v grep || dump.py"}, None),
        ({"shell": "exec pgrep -f dump.py"}, None),
        ({"argv": ("bash", "-c", "date; pgrep -f dump.py")}, None),
        ({"argv": ("docker", "exec", "db", "sh", "-c", "pgrep -f dump.py; date")}, None),
        ({"argv": ("pgrep", "-f", "nightdump")}, None),
    ],
)
def test_a_line_finds_its_shell_as_long_as_that_lives(task, ending):
    assert noted(**task).endswith(ending) if ending else not noted(**task)


def test_only_the_sh_of_debian_outlives_its_last_command():
    assert "on Debian and Ubuntu" in noted(shell="pkill -f dump.py")
