"""Reduces recorded steps to what a cluster at an older feature level could have in its log."""

from __future__ import annotations

from dataclasses import fields, is_dataclass, replace
from functools import lru_cache
from typing import Any, Final

import msgpack

from peercron.core.commands.snapshot_restore import AbandonRestore, BeginRestore
from peercron.core.feature_level import default_of, level_of
from peercron.core.model.members import Configuration, MemberInfo
from peercron.core.stored_format import level_of_field
from peercron.formats.wire.codec import from_plain, pack_proposal, to_plain, unpack_proposal
from tests.core.recording import Step

#: Stands in for a newer command. It is refused but takes an index, so the tokens in later commands still fit.
_FILLER: Final = AbandonRestore("filler")


def reduced(steps: tuple[Step, ...], level: int) -> tuple[Step, ...]:
    """Return the steps without newer commands and fields, and with nodes that support this level at most."""
    return tuple([_step(step, level) for step in steps])


def _step(step: Step, level: int) -> Step:
    kind, what, *more = step
    if kind.startswith("apply"):
        return kind, _proposal(what, level), *more
    if kind in ("stage", "adopt"):
        return kind, reduced(what, level)
    if kind == "configure":
        plain = to_plain(Configuration, _without_newer_fields(from_plain(Configuration, what), level))
        return kind, msgpack.unpackb(msgpack.packb(plain), use_list=False)  # rows are decoded from tuples only
    return (kind, what, min(more[0], level)) if what == "level" else step


@lru_cache(maxsize=10_000)
def _proposal(data: bytes, level: int) -> bytes:
    proposal = unpack_proposal(data)
    command: Any = proposal.command
    if isinstance(command, BeginRestore):
        command = replace(command, level=min(command.level, level))
    elif isinstance(getattr(command, "info", None), MemberInfo):
        command = replace(command, info=replace(command.info, level=min(command.info.level, level)))
    elif level_of(command) <= level:
        return data
    command = _without_newer_fields(command, level)
    return pack_proposal(replace(proposal, command=command if level_of(command) <= level else _FILLER))


def _without_newer_fields(value: Any, level: int) -> Any:
    if type(value) is tuple:
        return tuple([_without_newer_fields(item, level) for item in value])
    if not is_dataclass(type(value)) or level_of(value) <= level:
        return value
    inner = {field.name: _without_newer_fields(getattr(value, field.name), level) for field in fields(value)}
    newer = {field.name: default_of(field) for field in fields(value) if level_of_field(field) > level}
    return replace(value, **inner | newer)
