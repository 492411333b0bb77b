"""Records what the tests of the core do to their states, so that `tests/upgrade` can repeat it in a release.

A replay need not equal its test, which may also edit rows by hand: any sequence must give the same in both versions.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgpack

from peercron.core import limits
from peercron.core.apply import apply, apply_proposal
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.apply.restores.snapshot_restore import adopt
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Proposal
from peercron.core.commands.snapshot_restore import AdoptSnapshot
from peercron.core.model.members import Configuration
from peercron.formats.wire.codec import pack_proposal, to_plain

#: Names the folder for the recordings. Without it, nothing is recorded.
VARIABLE: Final = "PEERCRON_TEST_RECORDINGS"
#: Tests with more steps for one state, or in all, mostly repeat themselves.
STEPS_PER_STATE_MAX, STEPS_PER_TEST_MAX = 400, 1_000
_LIMITS: Final = {name: value for name, value in vars(limits).items() if type(value) is int}
#: Fields of the state that tests often set by hand.
_COUNTERS: Final = ("index", "now_ms", "level")

#: (kind, *arguments); see `tests.upgrade.replay.take`.
Step = tuple[Any, ...]


class Recording(NamedTuple):
    """The steps that led from an empty state to one state of a test."""

    test: str
    steps: tuple[Step, ...]
    #: (name, value) of each limit that the test has changed.
    limits: tuple[tuple[str, int], ...] = ()


class Recorder:
    """Collects the steps of one test."""

    def __init__(self) -> None:
        self._is_inside, self._left = False, STEPS_PER_TEST_MAX
        #: id of a state -> the state, which keeps the id in use, its steps, and its counters after the last step.
        self._states: dict[int, tuple[ClusterState, list[Step], tuple[int, ...]]] = {}
        #: Counters -> the steps of the last state that had them, and their number. This finds the origin of a copy.
        self._origins: dict[tuple[int, ...], tuple[list[Step], int]] = {}

    def call(self, function: Callable[..., Any], state: ClusterState, what: Any, *now: int, **named: int) -> Any:
        """Call a function that changes the state, and record that."""
        if self._is_inside or self._left <= 0 or len(steps := self._steps_of(state)) >= STEPS_PER_STATE_MAX:
            return function(state, what, *now, **named)
        if isinstance(what, AdoptSnapshot) and state.staged_state is not None:
            steps.append(("stage", tuple(self._steps_of(state.staged_state))))
        if function is adopt:
            steps.append(("adopt", tuple(self._steps_of(what))))
        else:
            given = Proposal("m", 1, 0, 0, what) if function is apply else what
            steps.append((function.__name__, given, *now, *named.values(), state.actor))
        self._is_inside = True
        self._left -= 1
        try:
            return function(state, what, *now, **named)
        finally:
            self._is_inside = False
            self._states[id(state)] = state, steps, _counters(state)
            self._origins[_counters(state)] = steps, len(steps)

    def finish(self, test: str) -> list[Recording]:
        """Stop recording, and return a recording for each state."""
        self._left = 0
        changed = {name: names[name] for names, name in _places()[1] if names[name] != _LIMITS[name]}
        return [
            Recording(test, _packed(steps), tuple(sorted(changed.items()))) for _, steps, _ in self._states.values()
        ]

    def _steps_of(self, state: ClusterState) -> list[Step]:
        now = _counters(state)
        if id(state) in self._states:
            _, steps, before = self._states[id(state)]
        else:
            origin, length = self._origins.get(now, ([], 0))
            steps, before = origin[:length], now if length else (0, 0, 1)
            self._left -= length
        if now != before and len(steps) < STEPS_PER_STATE_MAX:
            steps += [("set", name, new) for name, old, new in zip(_COUNTERS, before, now, strict=True) if old != new]
        return steps


def _counters(state: ClusterState) -> tuple[int, ...]:
    return state.index, state.now_ms, state.level


def _packed(steps: list[Step]) -> tuple[Step, ...]:
    packed: list[Step] = []
    for kind, what, *rest in steps:
        if kind in ("stage", "adopt"):
            packed.append((kind, _packed(what)))
        elif kind == "configure":
            packed.append((kind, to_plain(Configuration, what)))
        else:
            with suppress(AttributeError, KeyError, OverflowError, TypeError, ValueError):  # no log could hold it
                packed.append((kind, what if kind == "set" else pack_proposal(what), *rest))
    return tuple(packed)


@cache
def _places() -> tuple[list[tuple[dict[str, Any], str]], ...]:
    """Return (namespace of a module, name) for the functions that change a state, and for the limits of the core."""
    functions = {id(function) for function in (apply, apply_proposal, configure, adopt)}
    ours = [vars(each) for name, each in list(sys.modules.items()) if name.startswith(("peercron.", "tests."))]
    core = [names for names in ours if names["__name__"].startswith("peercron.core.")]
    return (
        [(names, name) for names in ours if names is not globals() for name in names if id(names[name]) in functions],
        [(names, name) for names in core for name in _LIMITS if names.get(name) == _LIMITS[name]],
    )


@contextmanager
def recorded(test: str, folder: Path) -> Iterator[None]:
    """Record the block, and append the result to this process's file in the folder."""
    recorder, originals = Recorder(), [(names, name, names[name]) for names, name in _places()[0]]
    for names, name, function in originals:
        names[name] = partial(recorder.call, function)
    try:
        yield
    finally:
        for names, name, function in originals:
            names[name] = function
        if recordings := recorder.finish(test):
            with (folder / f"{os.getpid()}.msgpack").open("ab") as file:
                file.write(b"".join(map(msgpack.packb, recordings)))


def read_recordings(folder: Path) -> list[Recording]:
    """Return the recordings in the order of their tests' names. Of equal ones, only the first is returned."""
    found: list[Recording] = []
    for path in folder.rglob("*.msgpack"):
        with path.open("rb") as file:
            found += map(Recording._make, msgpack.Unpacker(file, use_list=False, max_buffer_size=0))
    distinct: dict[object, Recording] = {}
    for recording in sorted(found, key=lambda recording: recording.test):
        distinct.setdefault((recording.steps, recording.limits), recording)
    return list(distinct.values())
