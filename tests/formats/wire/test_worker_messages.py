"""The messages between workers and voters: their stored bytes, and decoding of bytes that are wrong or newer."""

import random
from pathlib import Path
from typing import get_args

import msgpack
import pytest

from peercron.core.command_result import Done, Refusal, Refused
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.members import DrainMember, ExpireSession, StopSession
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, ExtendAttempt
from peercron.core.model.health_checks import Check, CommandProbe, HealthReport
from peercron.core.model.members import MemberInfo
from peercron.core.model.policies import Guarantee
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask, CommandTask, Container, EnvEntry, HttpTask, SecretSource, TcpTask
from peercron.core.reconciler.assignments import Assignment, AttemptTerms
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.core.reconciler.lost_after import LostAfterRange
from peercron.formats.wire import worker_messages as wire

GOLDEN = Path(__file__).with_name("worker_messages.hex")
INFO = MemberInfo("web-1f", "web", "", "", "eu", (("disk", "ssd"),), version="0.4.0", level=4, place="p", machine="m")
SHELL = CommandTask(shell="true", env=(EnvEntry("KEY", SecretSource.FILE, "/key"),))
TASKS = (SHELL, CommandTask(container=Container("alpine")), HttpTask("GET", "u"), ClassTask("a:B"), TcpTask("h", 1))
ASSIGNMENT = Assignment("7f/1", 9, AttemptState.STARTED, Guarantee.AT_MOST_ONCE, "cancelled", False)
REPORTED = (
    AttemptStarted("7f/1", 9, 1_000, 30_000),
    AttemptFinished("7f/1", 9, AttemptState.FAILED, 2_000, 3, "why", "tail", 1_000, "{}", 5, 6),
    ExtendAttempt("7f/1", 9, 60_000),
    ReportHealth("web-1f", 5, (HealthReport("7f", "disk", "web-1f", False, "full"),)),
    StopSession("web-1f", 5),
    ExpireSession("web-1f", 5),
)
FROM_WORKER = (
    wire.Hello(INFO, "key", 5, 8, "main-1", (("7f/1", 9),), ephemeral=True),
    wire.Heartbeat(3),
    wire.HostReport(2, (("disk", "full"),)),
    *(wire.Report(4, command) for command in REPORTED),
    wire.OutputPiece(1, b"text", 4),
    wire.UploadOutput(2, "7f/1", 9, 0, b"gzip", is_last=True),
)
FROM_VOTER = (
    wire.Welcome("main-1", 1, 8, 15_000, "web", ("https://a:8400",)),
    wire.Rejected(wire.SESSION_IN_USE, "why", retry=True, term=2),
    wire.Expired(5),
    wire.Confirmed(3),
    wire.Waiting(),
    wire.ClusterTime(2, 1_700_000_000_000),
    *(wire.Answer(4, verdict) for verdict in (Done(10), Refused(10, Refusal.STALE_TOKEN, "why"), None)),
    wire.Assigned(9, ((ASSIGNMENT, AttemptTerms(10, LostAfterRange(1, 20), 1_000, False)),), False, True),
    *(wire.Spec(AttemptSpec("7f/1", 9, 1, "job", 0, task, 1, 2, {"A": "b"}, payload=b"p"), "a@b") for task in TASKS),
    wire.Checks(9, (wire.WorkerCheck("7f", Check("disk", CommandProbe(("df",))), True, SHELL),)),
    wire.ReadOutput(1, "7f/1", 9, 2, 3),
)


def test_each_message_has_an_example() -> None:
    assert {type(each) for each in FROM_WORKER} == set(get_args(wire.FromWorker))
    assert {type(each) for each in FROM_VOTER} == set(get_args(wire.FromVoter))


def test_messages_survive_packing_and_the_stored_bytes_keep_their_meaning() -> None:
    stored = [bytes.fromhex(line) for line in GOLDEN.read_text().split()]
    for message, data in zip((*FROM_WORKER, *FROM_VOTER), stored, strict=True):
        unpack = wire.unpack_from_worker if message in FROM_WORKER else wire.unpack_from_voter
        assert repr(unpack(data)) == repr(unpack(wire.pack(message))) == repr(message)


def test_later_messages_and_fields_are_ignored() -> None:
    assert wire.unpack_from_voter(msgpack.packb(("later", (1, 2)))) is None
    assert wire.unpack_from_voter(msgpack.packb(("confirmed", (3, "later")))) == wire.Confirmed(3)
    later = ("report", (1, ("extend_attempt", ("r", 2, 3, "later"))))
    assert wire.unpack_from_worker(msgpack.packb(later)) == wire.Report(1, ExtendAttempt("r", 2, 3))


def test_a_worker_can_send_neither_other_commands_nor_the_messages_of_a_voter() -> None:
    assert DrainMember not in get_args(wire.Reported)
    assert wire.unpack_from_worker(msgpack.packb(("report", (1, ("drain", ("a", True)))))) is None
    assert wire.unpack_from_worker(wire.pack(wire.Confirmed(1))) is None


@pytest.mark.parametrize(
    "plain",
    [
        None,
        "ab",
        (1, ()),
        ("heartbeat", ()),
        ("heartbeat", (True,)),
        ("heartbeat", (1.0,)),
        ("heartbeat", (2**63,)),
        ("heartbeat", {"number": 1}),
        ("report", (1, None)),
        ("report", (1, ("started", (b"r", 1, 1)))),
        ("output", (1, b"x" * wire.FROM_WORKER_BYTES_MAX, 1)),
    ],
    ids=lambda plain: repr(plain)[:40],
)
def test_a_value_of_another_type_is_malformed(plain: object) -> None:
    with pytest.raises(wire.MalformedMessage):
        wire.unpack_from_worker(msgpack.packb(plain))


def test_damaged_bytes_raise_only_the_named_error() -> None:
    rng, malformed = random.Random(1), 0
    samples = [*(wire.pack(message) for message in FROM_WORKER), b"\x91" * 5_000]
    for _ in range(5_000):
        data = bytearray(rng.choice(samples))
        data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            wire.unpack_from_worker(bytes(data[: rng.choice((None, rng.randrange(len(data))))]))
        except wire.MalformedMessage:
            malformed += 1
    assert malformed > 2_500
