"""A process with the code of a release, whose results and states this version is compared with."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgpack

from peercron.formats.wire.codec import unpack_proposal
from tests.core.recording import Recording
from tests.upgrade import replay
from tests.upgrade.fingerprints import first_difference
from tests.upgrade.releases import Release


class ReleaseProcess:
    def __init__(self, release: Release, process: subprocess.Popen[bytes]) -> None:
        assert process.stdin
        assert process.stdout
        self.release, self._calls, self._answers = release, process.stdin, replay.messages(process.stdout)
        assert self._answers.unpack() == release.version

    def difference(self, recording: Recording, ours: list[bytes]) -> str:
        """Name the test, the command and the field where the release first departs from our fingerprints, or ""."""
        theirs = self._call("fingerprints", recording.steps, recording.limits, self.release.level)
        if list(theirs) == ours:
            return ""
        n = next(n for n, (one, other) in enumerate(zip(theirs, ours, strict=True)) if one != other)
        arguments = recording.steps[: n + 1], recording.limits, self.release.level
        field = first_difference(self._call("description", *arguments), replay.description(*arguments))
        kind, what, *_ = recording.steps[n]
        command = unpack_proposal(what).command if kind.startswith("apply") else kind
        return f"{recording.test:.300}: step {n}, {command!s:.400}: {field or 'the type of a value differs'}"

    def _call(self, name: str, *arguments: object) -> Any:
        """Call a function of `replay`. Raises OutOfData if the process fails; its standard error then says why."""
        self._calls.write(msgpack.packb((name, arguments)))
        self._calls.flush()
        return self._answers.unpack()


@contextmanager
def started(release: Release, environment: dict[str, str]) -> Iterator[ReleaseProcess]:
    """Run the process during the block. `environment`: the result of `Release.unpack_into`."""
    path = os.pathsep.join([environment["PYTHONPATH"], str(Path(__file__).parents[2])])
    command, variables = [sys.executable, "-m", replay.__name__], {**os.environ, **environment, "PYTHONPATH": path}
    with subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            yield ReleaseProcess(release, process)
        finally:
            process.kill()
