"""The choice among the attached processes."""

from __future__ import annotations

from peercron.execution.attached import messages
from peercron.execution.attached.processes import AttachedProcesses
from tests.execution.attached.test_messages import DECLARATION


def test_a_script_takes_runs_only_while_no_server_has_its_jobs():
    processes = AttachedProcesses()

    def attach(loaded_s, module, *, is_script):
        process = processes.attach(loaded_s, lambda _: None, is_script=is_script)
        declaration = DECLARATION | {"loaded_s": loaded_s, "modules": {module: ""}}
        process.receive(messages.Declare(declaration, [], is_leaving=False))
        return process

    script, other = attach(3, "shop", is_script=True), attach(2, "reports", is_script=True)
    assert processes.serving == [other, script]
    server = attach(1, "shop", is_script=False)
    assert (processes.serving, processes.newest("shop"), processes.newest("reports")) == (
        [server, other],
        server,
        other,
    )
    server.receive(messages.Leaving())
    assert processes.newest("shop") is script
