"""Applies commands with the code of a release.

Run this file as a program, with the wheel of the release first on PYTHONPATH. Standard input: msgpack rows [now_ms,
sender, proposal]. Standard output: msgpack rows [verdict, digest of the state].
"""

import sys
from functools import partial
from importlib import import_module
from pathlib import Path

import msgpack

import peercron
from peercron.core.apply import apply

#: Version of a wheel -> the modules that have `ClusterState`, `digest` and `unpack_proposal`. Since 0.4.0, `digest` is
#: in the tests.
MODULES = {
    "0.2.0": ("peercron.core.state", "peercron.core.views", "peercron.wire.codec"),
    "0.3.0.dev0": ("peercron.core.cluster_state", "peercron.core.views.state_digest", "peercron.wire.codec"),
    "0.4.0.dev0": ("peercron.core.cluster_state", "tests.core.state_digest", "peercron.wire.codec"),
    "0.5.0": ("peercron.core.cluster_state", "tests.core.state_digest", "peercron.formats.wire.codec"),
}


def main() -> None:
    """Apply all commands. With an argument N, print only the rows of the state after command N, counted from 0."""
    sys.path.append(str(Path(__file__).parents[2]))
    states, digests, codec = map(import_module, MODULES[peercron.__version__])
    state, shown_command = states.ClusterState(), int(sys.argv[1]) if len(sys.argv) > 1 else None
    rows = msgpack.Unpacker(sys.stdin.buffer, use_list=False, max_buffer_size=0)
    for n, (now_ms, sender, proposal) in enumerate(rows):
        command = codec.unpack_proposal(proposal).command
        change = partial(apply, state, command, now_ms)
        if sender:
            verdict = import_module("peercron.core.apply.audit").apply_for(state, sender, command, change)
        else:
            verdict = change()
        if shown_command is None:
            sys.stdout.buffer.write(msgpack.packb([repr(digests.plain(verdict)), digests.digest(state)]))
        elif n == shown_command:
            sys.stdout.buffer.write("".join(f"{row}\n" for row in digests.digest_rows(state)).encode())


main()
