"""Applies commands with the code of a release.

Run this file as a program, with the wheel of the release first on PYTHONPATH. Standard input: msgpack rows [now_ms,
proposal]. Standard output: msgpack rows [verdict, digest of the state].
"""

import sys
from importlib import import_module

import msgpack

import peercron
from peercron.core.apply import apply
from peercron.wire.codec import unpack_proposal

#: Version of a wheel -> its modules that have `ClusterState` and `digest`.
MODULES = {
    "0.2.0": ("peercron.core.state", "peercron.core.views"),
    "0.3.0.dev0": ("peercron.core.cluster_state", "peercron.core.views.state_digest"),
}


def main() -> None:
    """Apply all commands. With an argument N, print only the rows of the state after command N, counted from 0."""
    states, digests = map(import_module, MODULES[peercron.__version__])
    state, shown_command = states.ClusterState(), int(sys.argv[1]) if len(sys.argv) > 1 else None
    for n, (now_ms, proposal) in enumerate(msgpack.Unpacker(sys.stdin.buffer, use_list=False, max_buffer_size=0)):
        verdict = apply(state, unpack_proposal(proposal).command, now_ms)
        if shown_command is None:
            sys.stdout.buffer.write(msgpack.packb([repr(digests.plain(verdict)), digests.digest(state)]))
        elif n == shown_command:
            sys.stdout.buffer.write("".join(f"{row}\n" for row in digests.digest_rows(state)).encode())


main()
