"""Reads a member's assignments from its copy of the replicated state."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from peercron.core.model.runs import Attempt, AttemptState
from peercron.core.queries.attempts.uncertain_attempts import is_disconnected
from peercron.core.queries.nodes.member_names_and_sessions import has_open_session
from peercron.core.queries.pools.capacity import room_on
from peercron.core.reconciler.assignments import (
    Assignments,
    AttemptRows,
    AttemptTerms,
    assignments,
    attempt_rows,
    attempt_terms,
)
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.core.reconciler.attempts import can_give_back, has_ended
from peercron.core.reconciler.spec_builder import build_spec
from peercron.execution.reconciler.interfaces import Key
from peercron.node.assignments.secrets import with_secret_values
from peercron.node.replication.state_machine import StateMachine


class StateAssignments:
    """The `AssignmentSource` of a member. That protocol documents the methods.

    Args:
        machine: holds the replicated state.
        member_id: the id of this node.
        name: returns the node's name, for the environment of runs.
        url: returns the node's base URL, for the environment of runs.
        credential_of: takes a run id and a fencing token, and returns the credential of this attempt.
        secrets: the secrets of the cluster, which decrypt the stored ones.
    """

    def __init__(
        self,
        machine: StateMachine,
        *,
        member_id: str,
        name: Callable[[], str],
        url: Callable[[], str],
        credential_of: Callable[[str, int], str],
        secrets: Sequence[bytes] = (),
    ) -> None:
        self._machine, self._member_id, self._secrets = machine, member_id, secrets
        self._name, self._url, self._credential_of = name, url, credential_of

    @property
    def index(self) -> int:
        return self._machine.state.index

    @property
    def now_ms(self) -> int:
        return self._machine.state.now_ms

    @property
    def level(self) -> int:
        return self._machine.state.level

    def assignments(self, session: int) -> Assignments:
        return assignments(self._machine.state, self._member_id, session)

    def is_open(self, session: int) -> bool:
        return has_open_session(self._machine.state, self._member_id, session)

    def has_room(self) -> bool:
        return room_on(self._machine.state, self._member_id) > 0

    def can_give_back(self, run_id: str) -> bool:
        return can_give_back(self._machine.state, self._member_id, run_id)

    def spec(self, key: Key, *, held: bool) -> AttemptSpec:
        return self.spec_of(attempt_rows(self._machine.state, key[0]), held=held)

    def spec_of(self, rows: AttemptRows, *, held: bool = False) -> AttemptSpec:
        """Return the spec of an attempt on this node. Its rows need not be in the state."""
        credential = self._credential_of(rows.run.id, rows.attempt.token)
        spec = build_spec(
            self._machine.state, rows, node=self._name(), url=self._url(), credential=credential, held=held
        )
        return with_secret_values(self._machine.state, spec, self._secrets)

    def state_of(self, key: Key) -> AttemptState | None:
        attempt = self._live(key)
        return None if attempt is None else attempt.state

    def lost_after_ms(self, key: Key) -> int:
        attempt = self._live(key)
        return 0 if attempt is None else attempt.lost_after_ms

    def terms(self, key: Key) -> AttemptTerms | None:
        state, attempt = self._machine.state, self._live(key)
        return None if attempt is None or is_disconnected(state, attempt) else attempt_terms(state, state.runs[key[0]])

    def has_ended(self, key: Key) -> bool:
        return has_ended(self._machine.state, self._member_id, *key)

    def _live(self, key: Key) -> Attempt | None:
        run = self._machine.state.runs.get(key[0])
        attempt = run.live_attempt if run is not None else None
        return attempt if attempt is not None and attempt.token == key[1] else None
