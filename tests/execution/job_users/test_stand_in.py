"""A stand-in gives the streams of its command to a keeper."""

from __future__ import annotations

import os
import pwd
import selectors
import socket
from contextlib import nullcontext
from pathlib import Path

import pytest

from peercron.execution.job_users import main
from peercron.execution.job_users.stand_in import KeeperLink
from peercron.execution.lease import SharedLease
from peercron.execution.outputs.output import Output
from peercron.execution.shepherd.command_process import CommandProcess
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.system.redaction.masking import NO_MASK
from tests.execution.guardian.guardian_in_manual_time import launch

pytestmark = [pytest.mark.processes, pytest.mark.skipif(os.getuid() != 0, reason="a keeper is root")]


def start_keeper(address: Path) -> int:
    """Fork a keeper that serves one command, without PAM and the list of users. Returns its pid."""
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(address))
        server.listen()
        server.settimeout(30)
        if pid := os.fork():
            return pid
        try:
            vars(main).update(allowed_user=pwd.getpwnam, _session_of=lambda _: nullcontext({}))
            main._serve(server.accept()[0])
        finally:
            os._exit(0)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.parametrize("is_apart", [False, True])
def test_the_command_of_a_keeper_gets_its_pipes(tmp_path: Path, is_apart: bool) -> None:
    keeper, output = start_keeper(tmp_path / "s"), Output(str(tmp_path / "run.log"))
    order = launch(
        "k", argv=[], shell="id -un; echo denied > /dev/stderr", user="nobody", reports_error_output=is_apart
    )
    with selectors.DefaultSelector() as selector, open(os.devnull) as lock:
        command = CommandProcess(selector, held=False)
        command.keeper = KeeperLink(str(tmp_path / "s"), "nobody", lock.fileno())
        command.fork(order, GuardianContext("", "", "", -1, SharedLease(), None), NO_MASK, lambda _: None)
        command.keeper.close_write_end()
        command.output_pipes.listen(lambda _: None)
        command.start_pipe.start()
        for pid in (keeper, command.pid):
            os.waitpid(pid, 0)
        command.output_pipes.finish(output)
        assert command.output_pipes.open_ends == []
        command.close()
    assert (output.tail(), output.error_tail()) == ("nobody\ndenied\n", "denied\n" * is_apart)
