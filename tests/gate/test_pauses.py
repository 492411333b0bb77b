"""The pauses reach all descendants of a command, and always end."""

import os
import signal
import subprocess
import sys

import pytest

from tests.gate.pauses import is_stopped, paused
from tests.polling import until

pytestmark = pytest.mark.processes
PAUSES = (sys.executable, "-m", "tests.gate.pauses")


@pytest.fixture
def family():
    """Yield the ids of a shell and of its child."""
    command = ["sh", "-c", "sleep 300 & echo $!; wait"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as shell:
        yield shell.pid, int(shell.stdout.readline())
        os.killpg(shell.pid, signal.SIGKILL)


async def test_all_descendants_stop_and_continue_also_after_an_error(family):
    async def fail_in_a_pause():
        with paused(family[0]):
            await until(lambda: all(map(is_stopped, family)))
            raise LookupError

    with pytest.raises(LookupError):
        await fail_in_a_pause()
    assert not any(map(is_stopped, family))


async def test_a_process_that_a_test_has_stopped_stays_stopped(family):
    shell, child = family
    os.kill(child, signal.SIGSTOP)
    await until(lambda: is_stopped(child))
    with paused(shell):
        pass
    assert (is_stopped(shell), is_stopped(child)) == (False, True)


def test_the_command_is_paused_and_its_exit_code_is_passed_on():
    script = "trap 'kill $!; exit 7' CONT; sleep 60 & wait"
    assert subprocess.run([*PAUSES, "sh", "-c", script], check=False).returncode == 7


def test_a_signal_ends_the_command():
    script = "sleep 60 & trap 'kill $!; kill $PPID; exec sleep 60' CONT; wait"
    assert subprocess.run([*PAUSES, "sh", "-c", script], check=False).returncode == 128 + signal.SIGTERM
