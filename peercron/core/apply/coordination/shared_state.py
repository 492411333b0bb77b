"""Write, increment and delete keys of the shared state. Keys whose TTL has expired are deleted here too."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.coordination.leases import ENDS, begin_lease, drop_lease, refusal_of_ttl
from peercron.core.apply.declaration import applies
from peercron.core.apply.triggers.state_conditions import evaluate_conditions, run_if_now_true
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.copy_on_write_table import Table
from peercron.core.limits import (
    CHANGE_BYTES_MIN,
    CHANGES_KEPT,
    CHANGES_KEPT_BYTES,
    KEY_BYTES_MAX,
    KEYS_MAX,
    NAME_LENGTH_MAX,
    NUMBER_MAX,
    VALUE_BYTES_MAX,
)
from peercron.core.model.leases import Lease, LeaseKind
from peercron.core.model.shared_state import Change, Key
from peercron.core.names import is_valid_name
from peercron.core.preconditions import is_expected
from peercron.core.reasons import coded
from peercron.first_use import lazy_pattern

#: An integer in JSON, with the white space that editors and `echo` add.
_NUMBER = lazy_pattern(rb"\s*(-?(?:0|[1-9]\d{0,18}))\s*")


@applies(PutKey)
def put_key(state: ClusterState, command: PutKey) -> Verdict:
    """Write a key. Returns its revision. If the key exists, the command's TTL replaces the key's old TTL."""
    index, namespace, name = state.index, command.namespace, command.key
    present = state.keys.get(namespace, {}).get(name)
    if not is_expected(state, command.if_revision, present.revision if present is not None else 0):
        return _conflict(index, name, present)
    if len(command.value) > VALUE_BYTES_MAX:
        return refuse(index, Refusal.LIMIT, "value_too_large", len(command.value), VALUE_BYTES_MAX)
    refused = _refused(state, namespace, name, present, command.ttl_ms)
    if refused is not None:
        return refused
    if present is not None and present.lease:
        drop_lease(state, present.lease)
    _write(state, namespace, name, command.value, _lease(state, namespace, name, command.ttl_ms))
    return Done(index, index)


@applies(IncrKey)
def incr_key(state: ClusterState, command: IncrKey) -> Verdict:
    """Add to the integer in a key. Returns the sum. The key's new revision is the index of the command."""
    index, namespace, name = state.index, command.namespace, command.key
    present = state.keys.get(namespace, {}).get(name)
    found = _NUMBER.fullmatch(present.value if present is not None else b"0")
    if found is None:
        return refuse(index, Refusal.INVALID, "not_a_number", name)
    total = int(found[1]) + command.by
    if abs(total) > NUMBER_MAX:
        return refuse(index, Refusal.LIMIT, "counter_overflow", name, total, NUMBER_MAX)
    refused = _refused(state, namespace, name, present, 0 if present is not None else command.ttl_ms)
    if refused is not None:
        return refused
    lease = present.lease if present is not None else _lease(state, namespace, name, command.ttl_ms)
    _write(state, namespace, name, b"%d" % total, lease)
    return Done(index, total)


@applies(DeleteKey)
def delete_key(state: ClusterState, command: DeleteKey) -> Verdict:
    """Delete a key. Returns its last revision."""
    present = state.keys.get(command.namespace, {}).get(command.key)
    if present is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_key", command.namespace, command.key)
    if not is_expected(state, command.if_revision, present.revision):
        return _conflict(state.index, command.key, present)
    if present.lease:
        drop_lease(state, present.lease)
    _remove(state, command.namespace, command.key)
    return Done(state.index, present.revision)


def _end_key(state: ClusterState, lease_id: int, lease: Lease) -> None:
    """Delete a key whose lease has expired, unless the key has been given another lease in the meantime."""
    present = state.keys.get(lease.namespace, {}).get(lease.name)
    if present is not None and present.lease == lease_id:
        _remove(state, lease.namespace, lease.name)


ENDS[LeaseKind.KEY] = _end_key


def _write(state: ClusterState, namespace: str, name: str, value: bytes, lease: int) -> None:
    before = evaluate_conditions(state, namespace, name)
    entries = state.keys.get(namespace)
    if entries is None:
        entries = state.keys[namespace] = Table()
    present = entries.get(name)
    created = present.created if present is not None else state.index
    state.key_count += present is None
    entries[name] = Key(value, state.index, created, lease)
    note_change(state, namespace, name, value)
    run_if_now_true(state, namespace, name, before)


def _remove(state: ClusterState, namespace: str, name: str) -> None:
    before = evaluate_conditions(state, namespace, name)
    entries = state.keys[namespace]
    del entries[name]
    if not entries:
        del state.keys[namespace]
        state.key_orders.pop(namespace, None)
    state.key_count -= 1
    note_change(state, namespace, name, None)
    run_if_now_true(state, namespace, name, before)


def _lease(state: ClusterState, namespace: str, name: str, ttl_ms: int) -> int:
    return begin_lease(state, Lease(LeaseKind.KEY, ttl_ms, namespace, name)) if ttl_ms else 0


def _refused(state: ClusterState, namespace: str, name: str, present: Key | None, ttl_ms: int) -> Refused | None:
    refused = _refused_new(state, namespace, name) if present is None else None
    return refused or (refusal_of_ttl(state, ttl_ms) if ttl_ms else None)


def _refused_new(state: ClusterState, namespace: str, name: str) -> Refused | None:
    """Return why this key cannot be created, or None."""
    if not is_valid_name(namespace):
        return refuse(state.index, Refusal.INVALID, "invalid_namespace", NAME_LENGTH_MAX, namespace)
    if not 0 < len(name.encode()) <= KEY_BYTES_MAX:
        return refuse(state.index, Refusal.INVALID, "key_length", KEY_BYTES_MAX)
    if state.key_count >= KEYS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_keys", KEYS_MAX)
    return None


def _conflict(index: int, name: str, present: Key | None) -> Refused:
    detail = coded("key_revision", name, present.revision) if present is not None else coded("key_missing", name)
    return Refused(index, Refusal.CONFLICT, detail)


# The change history of the shared state. It is the same on all members, so a watcher can resume on any member.


def note_change(state: ClusterState, namespace: str, key: str, value: bytes | None) -> None:
    """Record that the current command has written the key, or deleted it (`value` None).

    Drops the oldest changes if the history exceeds its limits.
    """
    state.notify("key", namespace, key)
    if state.level not in rules.KEY_CHANGES:
        return
    change = Change(state.index, namespace, key, value)
    state.changes[state.change_count] = change
    state.change_count += 1
    state.changes_bytes += size_of(change)
    while len(state.changes) > CHANGES_KEPT or state.changes_bytes > CHANGES_KEPT_BYTES:
        oldest = state.changes.pop(state.change_count - len(state.changes))
        state.changes_bytes -= size_of(oldest)
        state.changes_floor = oldest.revision


def forget_changes(state: ClusterState) -> None:
    """Drop the change history. A watcher that resumes from an older index must list the keys again."""
    if state.level in rules.KEY_CHANGES:
        state.changes, state.changes_bytes, state.changes_floor = {}, 0, state.index


def size_of(change: Change) -> int:
    """Return how many bytes the change counts toward the limit CHANGES_KEPT_BYTES."""
    return CHANGE_BYTES_MIN + len(change.key) + len(change.value or b"")
