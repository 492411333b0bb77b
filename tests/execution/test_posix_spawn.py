"""Spawner starts a program with default signal handling in a new session, or raises an error."""

from __future__ import annotations

import os
import signal
import tempfile

import pytest

from peercron.execution.posix_spawn import Spawner


def test_a_program_gets_its_streams_and_variables_but_neither_the_signals_nor_the_session_of_its_parent() -> None:
    ignored = (signal.SIGHUP, signal.SIGINT, signal.SIGPIPE, signal.SIGQUIT, signal.SIGTERM, signal.SIGXFSZ)
    # An earlier test that ran a node's command in this process may have left further signals ignored.
    ignored = tuple({*ignored, *(each for each in signal.Signals if signal.getsignal(each) is signal.SIG_IGN)})
    handlers = [signal.signal(signum, signal.SIG_IGN) for signum in ignored]
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})
    shell = 'grep -E "Sig(Blk|Ign)" /proc/self/status; cut -d " " -f 6 /proc/$$/stat; echo "$A $1"; cat; echo oops >&2'
    with tempfile.TemporaryFile() as stdin, tempfile.TemporaryFile() as stdout, tempfile.TemporaryFile() as stderr:
        stdin.write(b"input")
        stdin.seek(0)
        streams = [file.fileno() for file in (stdin, stdout, stderr)]
        pid = Spawner(ignored).spawn("/bin/sh", ["sh", "-c", shell, "sh", "ä"], {"A": "1", "PATH": "/bin"}, streams)
        assert os.waitpid(pid, 0)[1] == 0
        for signum, handler in zip(ignored, handlers, strict=True):
            signal.signal(signum, handler)
        signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
        stdout.seek(0)
        stderr.seek(0)
        no_signal = "0" * 16
        expected = f"SigBlk:\t{no_signal}\nSigIgn:\t{no_signal}\n{pid}\n1 ä\ninput"
        assert (stdout.read().decode(), stderr.read()) == (expected, b"oops\n")


@pytest.mark.parametrize(
    ("argument", "environment", "error"),
    [
        ("x", {"A": "b=c"}, FileNotFoundError),
        ("x", {"A": "b", "A=b": "c"}, ValueError),
        ("x", {"A": "b", "B": "\0"}, ValueError),
        ("\0", {}, ValueError),
    ],
)
def test_arguments_and_variables_must_be_valid(
    argument: str, environment: dict[str, str], error: type[Exception]
) -> None:
    with pytest.raises(error):
        Spawner(()).spawn("/no/such/program", ["x", argument], environment, (0, 1, 2))
