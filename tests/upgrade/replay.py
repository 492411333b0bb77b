"""Takes recorded steps with whichever version of peercron Python finds first.

As a program, it serves a `ReleaseProcess`: it reads calls from standard input, and writes their results.
"""

from __future__ import annotations

import gc
import io
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache, partial
from importlib import import_module
from typing import IO, Any, Final

import msgpack

import peercron
from peercron.core.apply import apply, apply_proposal
from tests.upgrade.fingerprints import Fingerprints, described

Steps = Sequence[tuple[Any, ...]]
Limits = Sequence[tuple[str, int]]

#: Present name of a module -> its name up to 0.7.0.
MOVED: Final = {
    "core.apply.administration.audit": "core.apply.audit",
    "core.apply.members.raft_configuration": "core.apply.raft_configuration",
    "core.apply.restores.snapshot_restore": "core.apply.snapshot_restore",
    "node.data_dir.data_dir": "node.data_dir",
    "node.replication.state_machine": "node.state_machine",
}
_OLD_WIRE: Final = MOVED | {"formats.wire.codec": "wire.codec"}
#: Version of a wheel -> the names that it has.
_NAMES: Final = {
    "0.2.0": _OLD_WIRE | {"core.cluster_state": "core.state"},
    "0.3.0.dev0": _OLD_WIRE,
    "0.4.0.dev0": _OLD_WIRE,
} | dict.fromkeys(("0.5.0", "0.6.0", "0.7.0"), MOVED)


@cache
def _module(name: str) -> Any:
    return import_module("peercron." + _NAMES.get(peercron.__version__, {}).get(name, name))


def take(state: Any, kind: str, what: Any, *more: Any) -> Any:
    """Change the state by one step, and return the result if the step is a command."""
    codec = _module("formats.wire.codec")
    if kind == "apply":
        (now_ms, sender), command = more, codec.unpack_proposal(what).command
        change = partial(apply, state, command, now_ms)
        verdict = (
            _module("core.apply.administration.audit").apply_for(state, sender, command, change) if sender else change()
        )
        state.staged_state = None
        return verdict
    if kind == "apply_proposal":
        return apply_proposal(state, codec.unpack_proposal(what), more[0])
    if kind == "configure":
        configuration = codec.from_plain(_module("core.model.members").Configuration, what)
        _module("core.apply.members.raft_configuration").configure(state, configuration)
    elif kind == "adopt":
        _module("core.apply.restores.snapshot_restore").adopt(state, _state_after(what))
    elif kind == "stage":
        state.staged_state = _state_after(what)
    else:
        assert kind == "set", kind
        setattr(state, what, more[0])
    return None


def _state_after(steps: Steps) -> Any:
    state = _module("core.cluster_state").ClusterState()
    for step in steps:
        take(state, *step)
    return state


@contextmanager
def _limited(limits: Limits) -> Iterator[None]:
    core = [vars(each) for name, each in sys.modules.items() if name.startswith("peercron.core.")] if limits else []
    places = [(names, name, names[name], value) for name, value in limits for names in core if name in names]
    for names, name, _, value in places:
        names[name] = value
    try:
        yield
    finally:
        for names, name, before, _ in places:
            names[name] = before


def fingerprints(steps: Steps, limits: Limits, level: int) -> list[bytes]:
    """Return the fingerprint of the result and the state after each step."""
    state = _state_after(())
    followed = Fingerprints(level, is_release=__name__ == "__main__")
    with _limited(limits):
        return [followed.of(take(state, *step), state) for step in steps]


def description(steps: Steps, limits: Limits, level: int) -> dict[str, Any]:
    """Describe the result of the last step, and the state after it."""
    with _limited(limits):
        state = _state_after(steps[:-1])
        return {"result": described(take(state, *steps[-1]), level), "state": described(state, level)}


def messages(pipe: IO[Any]) -> Any:
    """Return an unpacker that yields each message as soon as it has arrived."""
    return msgpack.Unpacker(io.FileIO(pipe.fileno(), closefd=False), use_list=False, max_buffer_size=0)


def _send(message: object) -> None:
    sys.stdout.buffer.write(msgpack.packb(message))
    sys.stdout.buffer.flush()


def serve() -> None:
    gc.freeze()
    _send(peercron.__version__)
    for name, arguments in messages(sys.stdin):
        _send((description if name == "description" else fingerprints)(*arguments))


if __name__ == "__main__":
    serve()
