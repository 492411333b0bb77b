"""A job is refused if a shell that the node can neither replace nor watch would lose work at an `&`."""

import pytest

from peercron.core.model.task_kinds import Background, CommandTask, Container
from peercron.system.shell.inner_shells import CUT_SHORT, MISREAD, flaw_of_inner_shells


@pytest.mark.parametrize(
    ("task", "flaw"),
    [
        ({"shell": "a &> log"}, ""),
        ({"argv": ("sh", "-c", "a &> log")}, ""),
        ({"shell": "nice bash -c 'a &> log'"}, ""),
        ({"shell": "sh -c \"sed 's/a/<&>/'\""}, ""),
        ({"script": "#!/usr/bin/python3\n# sh -c 'a &> log'\nsh -c 'a &> log'"}, ""),
        ({"shell": "sh -c 'a &> log'"}, MISREAD),
        ({"script": "cd /\ntimeout 1h /bin/sh -ec 'a &>> log && b'"}, MISREAD),
        ({"argv": ("nice", "dash", "-c", "a &> log")}, MISREAD),
        ({"argv": ("bash", "-c", "sudo sh -c 'a &> log'")}, MISREAD),
    ],
)
def test_a_redirection_is_refused_where_another_program_starts_sh(task, flaw):
    assert flaw_of_inner_shells(CommandTask(**task)) == flaw


@pytest.mark.parametrize(
    ("shell", "line", "flaw"),
    [
        ("sh", "a && b 2>&1 | c '&' \\& $((1 & 2)) # &", ""),
        ("sh", "a & b & wait", ""),
        ("bash", "a &> log |& b", ""),
        ("sh", "a &> log", MISREAD),
        ("sh", "a &", CUT_SHORT),
        ("bash", "a & wait; b & ./wait-for db", CUT_SHORT),
    ],
)
def test_a_container_must_wait_for_its_background_or_choose_to_kill_it(shell, line, flaw):
    for container in (Container("image", (shell, "-c", line)), Container("image", ("-c", line), entrypoint=shell)):
        assert flaw_of_inner_shells(CommandTask(container=container)) == flaw
        killing = CommandTask(container=container, background=Background.KILL)
        assert flaw_of_inner_shells(killing) == (flaw if flaw == MISREAD else "")
