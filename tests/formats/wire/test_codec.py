from __future__ import annotations

import contextlib
import dataclasses
import random
from pathlib import Path
from typing import Any

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core import commands
from peercron.core.command_result import Verdict
from peercron.core.commands.jobs import PauseJob, PutJob
from peercron.core.commands.runs import AttemptFinished, RunJob
from peercron.core.feature_level import late_fields
from peercron.core.model.idempotency import Answered, Once
from peercron.core.model.jobs import Cursor, Job
from peercron.core.model.members import Configuration, Invitation, Member
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import AttemptState, LedgerEntry, Run
from peercron.core.model.shared_state import Change, Key
from peercron.core.model.snapshot_restore import Stage
from peercron.core.reconciler.slice_mode import SlicePlan
from peercron.core.stored_format import TAGS, since
from peercron.formats.wire import codec
from peercron.formats.wire.codec import UnknownRow, from_plain, pack_proposal, to_plain, unpack_proposal
from tests.core import state_digest
from tests.formats.wire.format_listing import format_lines, replicated_types
from tests.formats.wire.random_rows import COMMANDS, DEFINITION, INTEGERS, filled_values, values

GOLDEN = Path(__file__).parent / "golden" / "proposals.txt"
KINDS = tuple(commands.COMMANDS)
calm = settings(derandomize=True, max_examples=12)


def proposal(command: commands.Command) -> commands.Proposal:
    return commands.Proposal("h:7400", 7, 41, 40, command)


def plain(data: commands.Proposal) -> list[Any]:
    """Return a proposal as plain lists, which a test can change."""
    return list(msgpack.unpackb(pack_proposal(data), use_list=True))


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.__name__)
@calm
@given(data=st.data())
def test_any_command_survives_a_round_trip(kind: type, data: st.DataObject) -> None:
    sent = commands.Proposal(
        data.draw(st.text()), data.draw(INTEGERS), data.draw(INTEGERS), data.draw(INTEGERS), data.draw(values(kind))
    )
    received = unpack_proposal(pack_proposal(sent))
    assert received == sent
    assert type(received.command) is kind


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.__name__)
def test_every_field_of_a_command_survives_a_round_trip(kind: type) -> None:
    """A few random commands can miss a field, because random tuples are often empty."""
    for sent in map(proposal, filled_values(kind)):
        assert repr(unpack_proposal(pack_proposal(sent))) == repr(sent)  # `==` takes a text for its enum value


@pytest.mark.parametrize(
    "annotation",
    [Job, Cursor, Run, LedgerEntry, Member, Invitation, Configuration, Key, Stage, Verdict, Change, Answered],
    ids=str,
)
@calm
@given(data=st.data())
def test_any_row_survives_a_round_trip(annotation: Any, data: st.DataObject) -> None:
    row = data.draw(values(annotation))
    carried = msgpack.unpackb(msgpack.packb(to_plain(annotation, row)), use_list=False)
    back = from_plain(annotation, carried)
    assert back == row
    hash(back)  # fails if a field has become a list instead of a tuple


def test_a_proposal_carries_its_idempotency_key() -> None:
    sent = dataclasses.replace(proposal(RunJob("x")), once=Once("abc", b"\x01\x02"))
    assert unpack_proposal(pack_proposal(sent)) == sent
    assert plain(sent)[:-1] == plain(proposal(RunJob("x")))


def test_every_command_has_a_golden_example() -> None:
    assert {type(command) for command in COMMANDS} == set(KINDS)


def test_the_format_has_not_changed() -> None:
    """Running clusters have these bytes in their journals. A change needs a new FORMAT, and the old format must stay
    readable.
    """
    assert codec.FORMAT == 1
    golden = [line.split() for line in GOLDEN.read_text().splitlines()]
    assert [[TAGS[type(x)], pack_proposal(proposal(x)).hex()] for x in COMMANDS] == golden


def test_stored_bytes_are_readable() -> None:
    lines = GOLDEN.read_text().splitlines()
    assert [unpack_proposal(bytes.fromhex(line.split()[1])).command for line in lines] == list(COMMANDS)


def test_each_type_tag_belongs_to_one_row_type() -> None:
    assert len(set(TAGS.values())) == len(TAGS)
    assert set(KINDS) <= set(TAGS)


def optional_fields(command: commands.Command) -> list[dataclasses.Field[Any]]:
    return [f for f in dataclasses.fields(command) if f.default is not dataclasses.MISSING]


@pytest.mark.parametrize(
    "command", [x for x in COMMANDS if optional_fields(x)], ids=lambda command: type(command).__name__
)
def test_missing_fields_take_their_defaults(command: commands.Command) -> None:
    fields, optional = dataclasses.fields(command), optional_fields(command)
    changed = plain(proposal(command))
    changed[-1][1] = changed[-1][1][: len(fields) - len(optional)]
    older = dataclasses.replace(command, **{f.name: f.default for f in optional})  # type: ignore[arg-type]
    assert unpack_proposal(msgpack.packb(changed)).command == older


def test_an_older_definition_takes_defaults_too() -> None:
    changed = plain(proposal(PutJob(DEFINITION)))
    changed[-1][1][0] = changed[-1][1][0][:3]
    command = unpack_proposal(msgpack.packb(changed)).command
    assert isinstance(command, PutJob)
    assert command.definition == type(DEFINITION)(DEFINITION.name, DEFINITION.trigger, DEFINITION.task)


def test_released_rows_have_not_changed() -> None:
    """The format must keep all lines of `format.txt`, or running clusters break. New lines must be added there."""
    current, released = format_lines(), (GOLDEN.parent / "format.txt").read_text().splitlines()
    assert [line for line in released if line not in current] == []
    assert [line for line in current if line not in released] == [], (
        "new rows or fields: add them with python -m tests.formats.wire.golden"
    )


def test_later_fields_are_last_and_have_defaults() -> None:
    for row in filter(dataclasses.is_dataclass, [*replicated_types(), SlicePlan]):
        fields = tuple(f for f in dataclasses.fields(row) if not f.metadata.get("transient"))
        late = late_fields(row)
        assert fields[len(fields) - len(late) :] == late
        assert all(f.default is not dataclasses.MISSING or f.default_factory is not dataclasses.MISSING for f in late)


@dataclasses.dataclass(frozen=True, slots=True)
class Older:
    name: str
    overlap: Overlap = Overlap.FORBID


@dataclasses.dataclass(frozen=True, slots=True)
class Newer:
    """The row `Older`, one release later."""

    name: str
    overlap: Overlap = Overlap.FORBID
    priority: int = since(2, default=0)
    after: tuple[Overlap, ...] = since(2, default=())


@pytest.mark.parametrize(
    ("row", "carried"),
    [
        (Newer("x"), ("x", "forbid")),
        (Newer("x", Overlap.ALLOW), ("x", "allow")),
        (Newer("x", priority=3), ("x", "forbid", 3)),
        (Newer("x", after=(Overlap.ALLOW,)), ("x", "forbid", 0, ("allow",))),
    ],
)
def test_a_later_field_is_written_only_when_it_differs_from_its_default(row: Newer, carried: tuple[Any, ...]) -> None:
    assert tuple(to_plain(Newer, row)) == carried
    assert from_plain(Newer, carried) == row
    if len(carried) == 2:
        assert from_plain(Older, carried) == Older(row.name, row.overlap)
    else:
        with pytest.raises(UnknownRow, match=f"a Older with {len(carried)} fields"):
            from_plain(Older, carried)


def test_members_of_both_versions_have_the_same_digest() -> None:
    assert state_digest.plain(Newer("x"))[1:] == state_digest.plain(Older("x"))[1:] == ("x", "forbid")
    assert state_digest.plain(Newer("x", priority=3))[1:] == ("x", "forbid", 3)


def test_an_unknown_command_is_named() -> None:
    """The error stops an older member. If the member skipped the command, its state would become wrong."""
    changed = plain(proposal(RunJob("x")))
    changed[-1][0] = "teleport"
    with pytest.raises(UnknownRow, match=r"^the command 'teleport' of h:7400$"):
        unpack_proposal(msgpack.packb(changed))


def test_a_known_tag_in_the_wrong_field_is_unknown() -> None:
    changed = plain(proposal(RunJob("x")))
    changed[-1][0] = "cron"
    with pytest.raises(UnknownRow, match="cron"):
        unpack_proposal(msgpack.packb(changed))


def test_a_field_of_a_newer_version_is_unknown() -> None:
    changed = plain(proposal(PauseJob("x")))
    changed[-1][1] += [0, "", "", 0, "gently"]
    with pytest.raises(UnknownRow, match="PauseJob"):
        unpack_proposal(msgpack.packb(changed))


def test_an_unknown_row_names_the_command_and_its_member() -> None:
    changed = plain(proposal(AttemptFinished("1/2", 3, AttemptState.LOST, 5)))
    changed[-1][1][2] = "evaporated"
    with pytest.raises(UnknownRow, match=r"^AttemptState 'evaporated' in the command 'finished' of h:7400$"):
        unpack_proposal(msgpack.packb(changed))


def test_a_proposal_with_more_fields_comes_from_a_newer_version() -> None:
    with pytest.raises(UnknownRow, match="a Proposal with 8 fields"):
        unpack_proposal(msgpack.packb([*plain(proposal(RunJob("x"))), None, "ops", "traced"]))


def test_an_invalid_enum_value_cannot_be_packed() -> None:
    """If an invalid value got into the log, all members would stop at it, and no newer release could read it either."""
    with pytest.raises(KeyError):
        pack_proposal(proposal(AttemptFinished("1/2", 3, "evaporated", 5)))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "changed",
    [
        [],
        ["h:7400", 7, 41, 40],
        [5, 7, 41, 40, ["run", ["x"]]],
        ["h:7400", "7", 41, 40, ["run", ["x"]]],
        ["h:7400", 7, 41, None, ["run", ["x"]]],
        ["h:7400", 7, 41, True, ["run", ["x"]]],
        ["h:7400", 7, 41, 40, "run"],
        ["h:7400", 7, 41, 40, ["run"]],
        ["h:7400", 7, 41, 40, [5, ["x"]]],
        ["h:7400", 7, 41, 40, ["run", "x"]],
        ["h:7400", 7, 41, 40, ["run", {}]],
        ["h:7400", 7, 41, 40, ["run", []]],
        ["h:7400", 7, 41, 40, ["finished", ["1/2", 3, 4, 5]]],
        ["h:7400", 7, 41, 40, ["put_job", [5]]],
    ],
    ids=repr,
)
def test_a_malformed_proposal_is_refused(changed: object) -> None:
    with pytest.raises((ValueError, TypeError)):
        unpack_proposal(msgpack.packb(changed))


def test_an_enum_value_of_a_newer_version_is_unknown() -> None:
    changed = plain(proposal(AttemptFinished("1/2", 3, AttemptState.LOST, 5)))
    changed[-1][1][2] = "evaporated"
    with pytest.raises(UnknownRow, match="evaporated"):
        unpack_proposal(msgpack.packb(changed))


@settings(derandomize=True, max_examples=300)
@given(st.binary(max_size=60))
def test_random_bytes_are_refused(data: bytes) -> None:
    with pytest.raises((ValueError, TypeError, UnknownRow)):
        unpack_proposal(data)


def test_changed_bytes_are_read_as_a_proposal_or_refused() -> None:
    dice = random.Random(1)
    for _ in range(3_000):
        data = bytearray(pack_proposal(proposal(dice.choice(COMMANDS))))
        for _ in range(dice.choice((1, 1, 2, 5))):
            data[dice.randrange(len(data))] = dice.randrange(256)
        with contextlib.suppress(ValueError, TypeError, UnknownRow):
            unpack_proposal(bytes(data))
