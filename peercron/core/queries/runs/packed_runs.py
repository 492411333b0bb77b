"""History: ended runs and ledger entries, packed as bytes until they are read.

A packed row is a JSON array of the row's fields, without the uid and the key of the job. The bytes are equal on every
member. A packed row takes a fifth of the memory of an unpacked row, is invisible to the garbage collector, and goes
into a snapshot as it is.

Fields that were added after feature level 1 stand at the end of the array. Default values at the end are left out, so
that the bytes are the same as on members of an older release.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import fields
from functools import cache, lru_cache
from itertools import compress, count
from json import dumps, loads
from json.encoder import encode_basestring as quoted
from operator import attrgetter, ne
from typing import Any

from peercron.core.feature_level import default_of, late_fields
from peercron.core.model.runs import Attempt, AttemptState, LedgerEntry, Run, RunState, Shard
from peercron.core.reasons import coded
from peercron.core.stored_format import level_of_field
from peercron.first_use import lazy_pattern

#: The choice of a repair looks at a run several times. Unpacking thousands of shards each time would hold the event
#: loop, so the last few runs of more than this size stay unpacked.
LARGE_RUN_BYTES = 64 * 1024
LARGE_RUNS_KEPT = 2
#: The first fields of a packed run that has no attempts of its own, such as a run with shards.
_HEAD_WITHOUT_ATTEMPTS = lazy_pattern(rb'\["[^"\\]*",-?\d+,"(\w+)",(\d+),\[\],(\d+),')
_QUOTED = {outcome: f'"{outcome}"'.encode() for outcome in RunState}
#: The outcome and the start of the reason in the ledger entry of a run whose slot had succeeded.
_DONE_BY = f',"{RunState.SKIPPED}",{quoted(coded("done_by").removesuffix("]"))[:-1]},'.encode()


def pack_run(run: Run) -> bytes:
    """Pack an ended run."""
    attempts = ",".join(map(_attempt, run.attempts))
    text = (
        f'["{_name_unless_slot(run.id, run.slot_ms)}",{run.slot_ms},"{run.state}",{run.created_ms},[{attempts}],'
        f"{_number(run.finished_ms)},{quoted(run.reason)},{int(run.cancel_requested)}{_newer_fields(run)}]"
    )
    return text.encode("utf-8", "surrogatepass")


def _newer_fields(row: Run | Attempt) -> str:
    """Return the fields that were added after feature level 1, as JSON. Default values at the end are left out."""
    kind: type = type(row)
    values_of, defaults, texts = _newer_values(kind)
    values = values_of(row)
    changed = list(compress(count(), map(ne, values, defaults)))
    if not changed:
        return ""
    parts = texts[: changed[-1] + 1]
    for place in changed:
        parts[place] = _json(values[place])
    return "," + ",".join(parts)


@cache
def _newer_values(row: type) -> tuple[Callable[[Any], tuple[Any, ...]], tuple[Any, ...], list[str]]:
    """Return a function that reads the fields in `_newer_defaults` from a row, their defaults, and those as JSON."""
    names, defaults = zip(*_newer_defaults(row), strict=True)
    return attrgetter(*names), defaults, [_json(default) for default in defaults]


def _json(value: Any) -> str:
    # `dumps` builds an encoder at each call. That would be most of the time of a command that ends many runs.
    if type(value) is str:
        return quoted(value)
    if type(value) is int:
        return str(value)
    if type(value) is bool:
        return "true" if value else "false"
    if value is None or value == ():
        return "null" if value is None else "[]"
    return dumps(value, ensure_ascii=False, separators=(",", ":"), default=_fields_of)


def _fields_of(row: Shard | Attempt) -> list[Any]:
    """Return the values to pack for a shard or an attempt.

    The packed bytes must be the same as on members that run release 0.2.0. So every field of that release is included,
    even if it has its default value. Newer fields at the end are left out if they have their default values.
    """
    kind: type = type(row)
    values = list(_all_values(kind)(row))
    for default in reversed(_unknown_to_0_2()) if isinstance(row, Attempt) else ():
        if values[-1] != default:
            break
        values.pop()
    return values


@cache
def _all_values(row: type) -> Callable[[Any], tuple[Any, ...]]:
    return attrgetter(*[field.name for field in fields(row)])


@cache
def _unknown_to_0_2() -> tuple[Any, ...]:
    """Return the default values of the fields that were added to `Attempt` after feature level 2."""
    return tuple([default_of(field) for field in late_fields(Attempt) if level_of_field(field) > 2])


@cache
def _newer_defaults(row: type) -> tuple[tuple[str, Any], ...]:
    """Return (name, default value) for each field that was added after feature level 1.

    The checkpoint is left out, because only live runs have one.
    """
    return tuple([(field.name, default_of(field)) for field in late_fields(row) if field.name != "checkpoint"])


def _attempt(attempt: Attempt) -> str:
    return (
        f'[{attempt.n},{quoted(attempt.member)},{attempt.session},{attempt.token},"{attempt.state}",'
        f"{attempt.assigned_ms},{_number(attempt.started_ms)},{_number(attempt.finished_ms)},"
        f"{_number(attempt.exit_code)},{quoted(attempt.reason)},{quoted(attempt.output_tail)},{quoted(attempt.note)}"
        f"{_newer_fields(attempt)}]"
    )


def unpack_run(job_uid: str, job_key: str, packed: bytes) -> Run:
    """Return the run that `pack_run` packed."""
    return (_unpack_large_run if len(packed) > LARGE_RUN_BYTES else _unpack_run)(job_uid, job_key, packed)


@lru_cache(maxsize=LARGE_RUNS_KEPT)
def _unpack_large_run(job_uid: str, job_key: str, packed: bytes) -> Run:
    return _unpack_run(job_uid, job_key, packed)


def _unpack_run(job_uid: str, job_key: str, packed: bytes) -> Run:
    named, slot_ms, state, created_ms, attempts, finished_ms, reason, cancel_requested, *newer = loads(packed)
    given = {name: value for (name, _), value in zip(_newer_defaults(Run), newer, strict=False)}
    ended = tuple([_unpack_shard(*fields) for fields in given.pop("ended", ())])
    later: dict[str, Any] = {name: _frozen(value) for name, value in given.items()} | {"ended": ended}
    return Run(
        id=f"{job_uid}/{named or slot_ms}",
        job_uid=job_uid,
        job_key=job_key,
        slot_ms=slot_ms,
        manual=_is_manual(named),
        state=RunState(state),
        created_ms=created_ms,
        attempts=tuple([_unpack_attempt(fields) for fields in attempts]),
        finished_ms=finished_ms,
        reason=reason,
        cancel_requested=bool(cancel_requested),
        **later,
    )


def outcome_and_times(packed: bytes) -> tuple[RunState, int, int]:
    """Return a packed run's outcome, and when it was created and has ended. Its shards are not read."""
    if found := _HEAD_WITHOUT_ATTEMPTS.match(packed):
        return RunState(found[1].decode()), int(found[2]), int(found[3])
    _, _, state, created_ms, _, finished_ms, *_ = loads(packed)
    return RunState(state), created_ms, finished_ms or 0


def _frozen(value: Any) -> Any:
    """Turn the lists of JSON back into tuples."""
    return tuple([_frozen(each) for each in value]) if isinstance(value, list) else value


def _unpack_attempt(fields: list[Any]) -> Attempt:
    fields[4] = AttemptState(fields[4])
    return Attempt(*fields)


def _unpack_shard(n: int, member: str, state: str, attempts: list[list[Any]], finished_ms: int, reason: str) -> Shard:
    rows = tuple([_unpack_attempt(list(fields)) for fields in attempts])
    return Shard(n, member, RunState(state), rows, finished_ms, reason)


def pack_entry(entry: LedgerEntry) -> bytes:
    """Pack a ledger entry. The newer fields, as far as they are set, stand before the last field."""
    newer = f"{entry.revision_number}," if entry.revision_number or entry.origin or entry.had_params else ""
    newer += f"{quoted(entry.origin)}," if entry.origin or entry.had_params else ""
    newer += "true," if entry.had_params else ""
    text = (
        f'["{_name_unless_slot(entry.run_id, entry.slot_ms)}",{entry.slot_ms},"{entry.outcome}",{quoted(entry.reason)},'
        f"{entry.attempts},{quoted(entry.member)},{entry.token},{newer}{entry.decided_ms}]"
    )
    return text.encode("utf-8", "surrogatepass")


def is_of_request(packed: bytes) -> bool:
    """Return whether a packed row belongs to a run that a request made, without unpacking it."""
    return packed.startswith(b'["m')


def is_of_schedule(packed: bytes) -> bool:
    """Return whether a packed row is named after its slot, without unpacking it."""
    return packed.startswith(b'["",')


def unpack_entry(job_uid: str, packed: bytes) -> LedgerEntry:
    """Return the entry that `pack_entry` packed."""
    named, slot_ms, outcome, reason, attempts, member, token, *newer, decided_ms = loads(packed)
    head = (f"{job_uid}/{named or slot_ms}", slot_ms, _is_manual(named), RunState(outcome))
    return LedgerEntry(*head, reason, attempts, member, token, decided_ms, *newer)


def is_of(run_id: str, packed: bytes) -> bool:
    """Return whether the packed row belongs to this run. This does not unpack the row."""
    return packed.startswith(prefix_of(run_id))


def created_ms_of(packed: bytes) -> int:
    """Return when a packed run was created. This does not unpack the run."""
    return int(packed.split(b",", 4)[3])


def id_of_packed(job_uid: str, packed: bytes) -> str:
    """Return the id of a packed run. This does not unpack the run."""
    name, _, rest = packed[2:].partition(b'"')
    return f"{job_uid}/{(name or rest[1:].partition(b',')[0]).decode()}"


def has_outcome(packed: bytes, outcome: RunState) -> bool:
    """Return whether a packed ledger entry has this outcome. This does not unpack the entry."""
    wanted = _QUOTED[outcome]
    return wanted in packed and quoted_outcome(packed) == wanted


def quoted_outcome(packed: bytes) -> bytes:
    """Return the outcome of a packed ledger entry as JSON. This does not unpack the entry."""
    return packed.split(b",", 3)[2]


def is_silent(packed: bytes) -> bool:
    """Return whether a packed ledger entry says nothing new about its slot. This does not unpack the entry.

    That holds for a skipped request, and for a run that was skipped because its slot had succeeded.
    """
    return _DONE_BY in packed or (is_of_request(packed) and has_outcome(packed, RunState.SKIPPED))


def slot_ms_of(packed: bytes) -> int:
    """Return the slot of a packed run or ledger entry. This does not unpack the row."""
    return int(packed.split(b",", 2)[1])


def decided_ms_of(packed: bytes) -> int:
    """Return the last field of a packed ledger entry: when the entry was decided."""
    return int(packed[packed.rindex(b",") + 1 : -1])


def with_decided_ms(packed: bytes, decided_ms: int) -> bytes:
    """Return a packed ledger entry with another time of its decision."""
    return b"%b,%d]" % (packed[: packed.rindex(b",")], decided_ms)


def packed_rows_of(table: dict[str, tuple[bytes, ...]], run_id: str) -> Iterator[bytes]:
    """Yield the packed rows of this run, newest first. `table`: the ledger, or the table of ended runs."""
    prefix = prefix_of(run_id)
    return (packed for packed in reversed(table.get(run_id.partition("/")[0], ())) if packed.startswith(prefix))


def prefix_of(run_id: str) -> bytes:
    """Return the bytes with which each packed row of this run begins."""
    name = run_id.partition("/")[2]
    return (f'["",{name},' if name.isdecimal() else f'["{name}",').encode("utf-8", "surrogatepass")


def _name_unless_slot(run_id: str, slot_ms: int) -> str:
    """Return the part of a run's id after the slash, or "" if it equals `slot_ms`, which is packed separately."""
    name = run_id.partition("/")[2]
    return "" if name == str(slot_ms) else name


def _is_manual(named: str) -> bool:
    return named.startswith("m")


def _number(value: int | None) -> int | str:
    return "null" if value is None else value
