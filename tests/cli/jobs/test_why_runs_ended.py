"""`run show` and `flow show` say why a run has failed, and what a lost attempt has reported later."""

from __future__ import annotations

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import AttemptFinished
from peercron.core.model.policies import Guarantee
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.errors import Refused
from tests.cli.conftest import Shell
from tests.core.builders import definition


def started_flow(shell: Shell) -> tuple[str, int]:
    """Return the id of the first run, and the token of its attempt."""
    first = definition("load", trigger=ManualTrigger(), guarantee=Guarantee.AT_MOST_ONCE)
    for job in (first, definition("mail", trigger=ManualTrigger(), after=(first.key,))):
        shell.node_does(shell.node.propose(PutJob(job), 1))
    run = shell.json("job", "run", "load")
    shell.node_does(shell.node.start_attempt(run["id"]))
    return run["id"], run["attempts"][0]["token"]


def test_a_failed_step_is_shown_with_its_error_line(shell: Shell) -> None:
    run_id, _ = started_flow(shell)
    shell.node_does(shell.node.finish_attempt(run_id, "TypeError: no id\n\nNode.js v20.11.0\n", exit_code=1))
    assert ["error", "TypeError: no id"] in [
        line.split(None, 1) for line in shell.ok("run", "show", run_id).split("\n")
    ]
    assert "TypeError: no id" in shell.ok("flow", "show", "load")


def test_a_lost_step_is_shown_with_its_late_success(shell: Shell) -> None:
    run_id, token = started_flow(shell)
    shell.node_does(shell.node.propose(AttemptFinished(run_id, token, AttemptState.LOST, 1), 1))
    with pytest.raises(Refused):
        shell.node_does(shell.node.propose(AttemptFinished(run_id, token, AttemptState.SUCCEEDED, 2), 1))
    (attempt,) = [line for line in shell.ok("run", "show", run_id).split("\n") if line.startswith("attempt 1")]
    for text in (attempt, shell.ok("flow", "show", "load")):
        assert "reported the outcome succeeded" in text
