"""Gives the CliRunner of click 8.1 the results of later versions: `stdout`, `stderr`, and `output` with both."""

from __future__ import annotations

import sys
from contextlib import contextmanager

from click.testing import CliRunner, Result


def _copy_writes(stream, both: bytearray) -> None:
    write = stream.write

    def write_twice(data):
        both.extend(data)
        return write(data)

    stream.write = write_twice


def separate_the_streams() -> None:
    if not hasattr(CliRunner(), "mix_stderr"):
        return
    isolation, invoke = CliRunner.isolation, CliRunner.invoke

    @contextmanager
    def isolation_with_copies(runner, *args, **more):
        runner.mix_stderr, runner.both = False, bytearray()
        with isolation(runner, *args, **more) as streams:
            for stream in streams:
                _copy_writes(stream, runner.both)
            sys.stderr.reconfigure(write_through=True)
            yield streams

    def invoke_with_output(runner, *args, **more):
        result = invoke(runner, *args, **more)
        result.output = runner.both.decode(runner.charset, "replace").replace("\r\n", "\n")
        return result

    del Result.output
    CliRunner.isolation, CliRunner.invoke = isolation_with_copies, invoke_with_output
