"""Commands that hand their work to another process or host."""

from __future__ import annotations

import pytest

from peercron.cli.jobs.crontab.entries import Entry
from peercron.cli.jobs.crontab.tasks import command_of
from peercron.system.shell.remote_commands import note_on_remote_work


@pytest.mark.parametrize(
    ("command", "program"),
    [
        ("docker run --rm app", "docker run"),
        (["/usr/bin/docker", "--context", "a", "container", "run", "app"], "docker run"),
        ("cd /srv&&A=1 sudo -u app podman run app >/dev/null 2>&1", "podman run"),
        ("# it's nightly\ndocker \\\n  exec db vacuum", "docker exec"),
        ("docker compose -f a.yml run app", "docker compose run"),
        ("flock -n /run/lock/a kubectl exec db -- vacuum", "kubectl"),
        ("tar c . | ssh backup 'cat > a.tar'", "ssh"),
        (["bash", "-c", "sleep 1; timeout 5m ssh db vacuum"], "ssh"),
        ("x=$(ssh db date)", "ssh"),
        ("ssh db echo 'unclosed", "ssh"),
    ],
)
def test_remote_work_is_noted(command, program):
    note = note_on_remote_work(command)
    assert note.startswith(f"the work of `{program}` goes on")
    assert ("use container =" in note) == (program in ("docker run", "podman run"))


@pytest.mark.parametrize(
    "command",
    [
        "docker system prune -f",
        "echo 'docker run; ssh a'",
        "rsync -e ssh a b:",
        "tar cf a.tar /etc/ssh",
        "sudo tar cf a.tar /etc/ssh",
        "sudo systemctl restart ssh",
        "ssh-keygen -A",
        ["echo", "a; ssh b"],
        [],
    ],
)
def test_other_commands_get_no_note(command):
    assert note_on_remote_work(command) == ""


def test_a_line_of_a_crontab_gets_the_note():
    assert command_of(Entry(1, "@daily", "", "docker run app"), "").remarks == (note_on_remote_work("docker run app"),)
