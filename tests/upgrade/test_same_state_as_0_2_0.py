"""At feature level 2, members of 0.2.0 and of this version have the same state, including all texts in it."""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from random import Random

import msgpack
import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refused
from peercron.core.commands import OpenSession, Proposal
from peercron.core.feature_level import level_of
from peercron.wire.codec import pack_proposal, unpack_proposal
from tests.core.builders import NOW, info
from tests.core.random_commands import some_command
from tests.core.state_digest import digest, digest_rows
from tests.upgrade.invalid_commands import INVALID_COMMANDS

(WHEEL,) = (Path(__file__).parent / "releases").glob("peercron-0.2.0-*.whl")
PROGRAM = Path(__file__).with_name("apply_in_0_2_0.py")
STEPS = 400


def apply_in_0_2_0(stream: bytes, *arguments: str) -> bytes:
    """Run apply_in_0_2_0.py on these commands, and return its output."""
    environment = {**os.environ, "PYTHONPATH": str(WHEEL)}
    command = [sys.executable, str(PROGRAM), *arguments]
    return subprocess.run(command, env=environment, input=stream, capture_output=True, check=True).stdout


def difference(stream: bytes, n: int) -> str:
    """Describe the first rows that differ between the states of both versions after command number n."""
    state, commands = ClusterState(), msgpack.Unpacker(use_list=False)
    commands.feed(stream)
    for _, (now_ms, proposal) in zip(range(n + 1), commands, strict=False):
        apply(state, unpack_proposal(proposal).command, now_ms)
    theirs, ours = apply_in_0_2_0(stream, str(n)).decode().splitlines(), [str(row) for row in digest_rows(state)]
    only_theirs, only_ours = [row for row in theirs if row not in ours], [row for row in ours if row not in theirs]
    return f"0.2.0 has {only_theirs[:3]}, this version has {only_ours[:3]}"


@pytest.mark.parametrize("seed", range(4))
def test_both_versions_compute_the_same_state(seed: int) -> None:
    rng, state, now_ms = Random(seed), ClusterState(), 1_000_000
    stream, steps = b"", []
    for seq in range(STEPS):
        now_ms += rng.choice((0, 0, 1, 400, 1_000, 5_000, 5_000, rng.choice((1, 4_000_000))))
        command = some_command(rng, state)
        while level_of(command) > 2:  # 0.2.0 does not know such commands
            command = some_command(rng, state)
        if isinstance(command, OpenSession):
            command = replace(command, info=replace(command.info, level=2))
        stream += msgpack.packb([now_ms, pack_proposal(Proposal("m", 1, seq, 0, command))])
        steps.append((command, repr(apply(state, command, now_ms)), digest(state)))
    unpacker = msgpack.Unpacker(use_list=False)
    unpacker.feed(apply_in_0_2_0(stream))
    for n, ((command, verdict, found), theirs) in enumerate(zip(steps, unpacker, strict=True)):
        assert (verdict, n) == (theirs[0], n), command
        assert found == theirs[1], f"after command {n}, {command}: {difference(stream, n)}"


def test_both_versions_refuse_commands_with_the_same_texts() -> None:
    state = ClusterState(level=2)
    stream = msgpack.packb([NOW, pack_proposal(Proposal("m", 1, 0, 0, OpenSession(info("a", level=2), 1)))])
    apply(state, OpenSession(info("a", level=2), 1), NOW)
    verdicts = []
    for seq, command in enumerate(INVALID_COMMANDS, 1):
        stream += msgpack.packb([NOW, pack_proposal(Proposal("m", 1, seq, 0, command))])
        verdicts.append(apply(state, command, NOW))
        assert isinstance(verdicts[-1], Refused), command
    unpacker = msgpack.Unpacker(use_list=False)
    unpacker.feed(apply_in_0_2_0(stream))
    _, *theirs = [verdict for verdict, _ in unpacker]
    assert [repr(verdict) for verdict in verdicts] == theirs
