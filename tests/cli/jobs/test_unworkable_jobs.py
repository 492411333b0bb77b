"""A job that cannot work in this cluster is refused where it is written. A stored one can still be handled."""

from __future__ import annotations

import pytest

from peercron import SyncClient
from peercron.core.commands.jobs import PutJob
from peercron.core.model.policies import Notify
from peercron.errors import PeercronError
from tests.cli.conftest import Shell
from tests.core.builders import definition

JOB = '[[jobs]]\nname = "a"\nshell = "x"\n'
PAST = "at = 2020-01-01T00:00:00Z\n"


@pytest.mark.parametrize("verb", ["plan", "apply"])
@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ('pool = "db"', "pool: there is no pool db"),
        ('notify = "ops"', "notify: there is no channel ops"),
        (PAST, "at: 2020-01-01T00:00:00Z has passed"),
    ],
)
def test_a_file_with_a_job_that_cannot_work_is_refused(shell: Shell, verb: str, keys: str, cause: str) -> None:
    result = shell(verb, "-f", "-", stdin=JOB + keys)
    assert (result.exit_code, shell.node.state.jobs) == (2, {})
    assert cause in result.stderr


@pytest.mark.parametrize("option", [("--notify", "ops"), ("--at", "2020-01-01T00:00:00Z")])
def test_job_add_is_refused_likewise(shell: Shell, option: tuple[str, ...]) -> None:
    result = shell("job", "add", "a", "--shell", "x", *option)
    assert (result.exit_code, option[1] in result.stderr, shell.node.state.jobs) == (2, True, {})


def test_an_edit_to_an_instant_that_is_long_past_is_refused(shell: Shell) -> None:
    shell.ok("apply", "-f", "-", stdin=JOB + PAST.replace("2020", "2030"))
    assert "has passed" in shell("apply", "-f", "-", stdin=JOB + PAST).stderr


def test_a_missing_channel_of_many_jobs_is_named_once(shell: Shell) -> None:
    text = '[defaults]\nnotify = "ops"\n' + JOB + JOB.replace('"a"', '"b"')
    assert shell("apply", "-f", "-", stdin=text).stderr.count("there is no channel") == 1


def test_the_same_file_may_declare_what_its_jobs_name(shell: Shell) -> None:
    head = '[pools.db]\nsize = 1\nif_missing = true\n[channels.ops]\nkind = "command"\ntarget = "true"\n'
    assert "note" not in shell.ok("apply", "-f", "-", stdin=f'{head}{JOB}pool = "db"\nnotify = "ops"')


def test_a_job_whose_only_slot_has_had_its_turn_can_be_edited_and_exported(shell: Shell) -> None:
    shell.ok("apply", "-f", "-", stdin=f"{JOB}{PAST}done = true")
    shell.ok("apply", "-f", "-", stdin=f'{JOB}{PAST}timeout = "1h"')
    shell.ok("apply", "-f", "-", "--keep", stdin=shell.ok("job", "export").replace('"a"', '"copy"'))


def test_a_stored_job_without_its_channel_can_be_handled_but_not_changed(shell: Shell) -> None:
    shell.node_does(shell.node.do(PutJob(definition("a", notify=Notify(to=("ops",))))))
    assert shell.ok("apply", "-f", "-", stdin=(text := shell.ok("job", "export"))) == "applied: nothing to do\n"
    assert "no channel ops" in shell("apply", "-f", "-", stdin=text + 'timeout = "1h"').stderr
    for command in ("pause a", "resume a", "show a", "move a b", "run b"):
        shell.ok("job", *command.split())


def test_a_rollback_to_a_deleted_pool_is_refused(shell: Shell) -> None:
    for text in (f'[pools.db]\nsize = 1\n{JOB}pool = "db"', JOB):
        shell.ok("apply", "-f", "-", stdin=text)
    shell.ok("pool", "rm", "db")
    assert "there is no pool db" in shell("job", "rollback", "a", "1", "--yes").stderr


TOGETHER = '[defaults]\ntogether_on = "n1"\n' + JOB + 'nodes = ["n1"]\n' + JOB.replace('"a"', '"b"')


@pytest.mark.parametrize("keys", ['nodes = ["n2"]', 'workers = ["web"]'])
def test_jobs_without_a_common_node_cannot_stay_together(shell: Shell, keys: str) -> None:
    result = shell("apply", "-f", "-", stdin=TOGETHER + keys)
    assert (result.exit_code, shell.node.state.jobs) == (2, {})
    assert "together_on: no node suits both this job and the others with this value, such as a" in result.stderr


def test_a_file_moves_all_its_jobs_to_other_nodes_at_once_but_an_edit_does_not_part_them(shell: Shell) -> None:
    shell.ok("apply", "-f", "-", stdin=TOGETHER + 'nodes = ["n1"]')
    shell.ok("apply", "-f", "-", stdin=(TOGETHER + 'nodes = ["n1"]').replace('["n1"]', '["n2"]'))
    with SyncClient(shell.url) as client, pytest.raises(PeercronError, match="no node suits"):
        client.jobs.put("c", {"shell": "x", "together_on": "n1", "nodes": ["n1"]})
