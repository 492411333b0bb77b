"""Keeps the assignments and specs that a worker has got from its voters."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace

from peercron.clock import Clock
from peercron.core.feature_level import SERVED_LEVEL
from peercron.core.model.runs import AttemptState
from peercron.core.reconciler.assignments import Assignment, Assignments, AttemptTerms
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.execution.reconciler.interfaces import Key
from peercron.formats.api.credentials import split_pin
from peercron.formats.wire.worker_messages import Assigned, Spec


class ReceivedAssignments:
    """The `AssignmentSource` of a worker. That protocol documents the methods."""

    def __init__(self, clock: Clock, on_launch: Callable[[Spec], None] = lambda _: None) -> None:
        self._clock, self._on_launch = clock, on_launch
        #: Variables that this worker adds to those of each spec.
        self.variables: dict[str, str] = {}
        #: False: the worker trusts its addresses by other means, as behind a proxy. Its runs must not have a pin.
        self.keeps_pins = False
        #: The newest list of the current session. None: there is none yet.
        self.newest: Assigned | None = None
        self._attempts: dict[Key, tuple[Assignment, AttemptTerms]] = {}
        #: Specs of attempts that are not launched yet.
        self._specs: dict[Key, Spec] = {}

    def __len__(self) -> int:
        return len(self._attempts)

    def replace_all(self, assigned: Assigned) -> None:
        """Take a newer list. The spec of an attempt that is newer still is kept."""
        self.newest = assigned
        self._attempts = {(each.run_id, each.token): (each, terms) for each, terms in assigned.attempts}
        self._specs = {key: spec for key, spec in self._specs.items() if self._may_need(key)}

    def add_spec(self, message: Spec, launched: Collection[Key]) -> None:
        key = message.spec.run_id, message.spec.token
        if self._may_need(key) and key not in launched:
            self._specs[key] = message

    def end_session(self) -> None:
        self.newest, self._attempts, self._specs = None, {}, {}

    @property
    def is_stopping(self) -> bool:
        return self.newest is not None and self.newest.stopping

    @property
    def index(self) -> int:
        return 0 if self.newest is None else self.newest.state_index

    @property
    def now_ms(self) -> int:
        return self._clock.wall_ms()

    @property
    def level(self) -> int:
        """The lowest level that a voter serves: a worker does not know that of its cluster."""
        return SERVED_LEVEL

    def assignments(self, session: int) -> Assignments:
        if self.newest is None:
            return Assignments(0, to_adopt=frozenset())
        return Assignments(self.index, tuple([each for each, _ in self._attempts.values()]))

    def is_open(self, session: int) -> bool:
        return self.newest is not None

    def has_room(self) -> bool:
        return self.newest is None or self.newest.has_room

    def can_give_back(self, run_id: str) -> bool:
        return self.is_stopping

    def spec(self, key: Key, *, held: bool) -> AttemptSpec | None:
        message = self._specs.pop(key, None)
        if message is None:
            return None
        self._on_launch(message)
        env = {**message.spec.env, **self.variables}
        if not self.keeps_pins and "PEERCRON_TOKEN" in env:
            env["PEERCRON_TOKEN"], _ = split_pin(env["PEERCRON_TOKEN"])
        return replace(message.spec, env=env, held=held)

    def state_of(self, key: Key) -> AttemptState | None:
        return self._attempts[key][0].state if key in self._attempts else None

    def lost_after_ms(self, key: Key) -> int:
        return self._attempts[key][1].lost_after_ms if key in self._attempts else 0

    def terms(self, key: Key) -> AttemptTerms | None:
        return self._attempts[key][1] if key in self._attempts else None

    def has_ended(self, key: Key) -> bool:
        return self.newest is not None and key not in self._attempts

    def _may_need(self, key: Key) -> bool:
        return key in self._attempts or key[1] > self.index  # a token is the state index of its grant
