"""Size limits of commands. A node checks them before it proposes a command, and `apply` has the same limits."""

from __future__ import annotations

from dataclasses import fields, is_dataclass, replace
from typing import Any, get_type_hints

import pytest

from peercron.core.apply import apply
from peercron.core.command_result import Refused
from peercron.core.commands.alerts import RouteAlerts, SetChannel, SilenceAlerts
from peercron.core.commands.application_jobs import (
    ClaimRun,
    ExpireApplicationJob,
    FinishClaimedRun,
    OpenScheduler,
    WithdrawJob,
)
from peercron.core.commands.audit import RecordChange
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.declaration import COMMANDS, Bound
from peercron.core.commands.external_triggers import CallHook, EmitEvent, StagePayload
from peercron.core.commands.jobs import PauseJob
from peercron.core.commands.leases import OpenClient
from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.members import Invite
from peercron.core.commands.message_queues import CancelItem, PutItem, PutQueue, ReceiveItems, RescheduleItem
from peercron.core.commands.namespaces import DeleteNamespace, PurgeNamespace
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import Checkpoint, ReportDefaults, RunJob
from peercron.core.commands.secrets import DeleteSecret, ReencryptSecret, SetSecret
from peercron.core.commands.shared_state import IncrKey, PutKey
from peercron.core.commands.size_limits import oversize
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.locks import Claim
from peercron.core.model.runs import AttemptState
from peercron.core.model.secrets import Ciphertext
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import EventTrigger
from tests.core.builders import NOW, cluster, put

CLAIM = Claim("n1/1/1", 30_000, "r")
#: One valid sample of each command with size limits.
SAMPLES: tuple[Any, ...] = (
    PutKey("default", "k", b"v"),
    IncrKey("default", "n"),
    PutQueue("default", "q", 30_000, 5),
    PutItem("default", "q", b"1"),
    CancelItem("default", "q", 1),
    RescheduleItem("default", "q", 1),
    ReceiveItems("default", "q"),
    AcquireLock("default", "l", CLAIM),
    OpenClient("batch", 30_000),
    Checkpoint("none", 1, b"{}"),
    ReportDefaults("none", 1, (("db", "prod"),), ("day",)),
    RunJob("default/hello"),
    CallHook("default/hello"),
    StagePayload(0, 0, b"{}"),
    EmitEvent("default", "e"),
    SetCalendar("holidays", ("12-25",)),
    SetPool("db", 3),
    DeleteNamespace("shop"),
    PurgeNamespace("shop"),
    SetSecret("shop", "dsn", Ciphertext(bytes(8), bytes(12), bytes(17))),
    ReencryptSecret("shop", "dsn", Ciphertext(bytes(8), bytes(12), bytes(17)), bytes(12)),
    DeleteSecret("shop", "dsn"),
    Invite("n9:7400"),
    CreateToken("ops", bytes(32), (Scope.ADMIN,)),
    SetChannel("ops", ChannelKind.MAIL, "ops@example.org"),
    RouteAlerts(()),
    SilenceAlerts("etl-*", 1),
    RecordChange("remove_member", "n9"),
    PauseJob("default/hello", 1),
    OpenScheduler("default", "web:7", 15_000),
    WithdrawJob("default/hello"),
    ClaimRun("default/hello", 1, "v", 1, 1, 2),
    FinishClaimedRun("none", 1, AttemptState.FAILED),
    ExpireApplicationJob("none"),
)
#: Commands whose texts are limited elsewhere: by the limit for the length of URLs, or by the validation of job
#: definitions and namespaces.
ELSEWHERE = {
    "AdoptJobs", "ApplyJobs", "Backfill", "CancelFlow", "CancelRun", "DeleteCalendar", "DeleteChannel",
    "DeleteJob", "DeleteKey", "DeletePool", "DismissFlow",
    "CancelBackfill", "DeclareJob", "MoveCalls", "MoveJob", "SetNamespace",
    "DeleteQueue", "FailBack", "ForsakeLock", "PurgeQueue", "PutJob", "ReleaseLock", "ReplayItems",
    "ResumeJob", "RetryFlow", "RevokeToken", "RollBackJob", "StageJobs", "Uninvite",
}  # fmt: skip
#: Commands whose texts need no limit. A node creates these texts or copies them from the state. If they come from an
#: HTTP request, the route shortens them.
CUT = {
    "AbandonRestore", "AdoptSnapshot", "AttemptFinished", "AttemptReady", "AttemptStarted", "BeginMessage",
    "BeginRestore", "ConfirmDown", "Contend", "ExpireAttempt", "ExtendAttempt", "StopSession", "SuspectSession",
    "DrainMember", "EndRuns", "ExpireSession", "Fire", "GrantLock", "NackItems", "OpenSession", "PlaceRun",
    "SetFaults", "ReviewBackfill",
    "SetProcesses", "PairEnds", "OpenWorkerSession", "RemoveWorker", "RemoveOfflineWorkers", "WorkerReport",
    "RecordDelivery", "RecordPing", "RecordSlices", "ReportHealth", "ReportProblems", "StageSnapshot", "TakeItem",
    "StageSuccesses", "PinRun", "ReportCode", "MoveColocation",
}  # fmt: skip


def texts(kind: type, path: str = "") -> list[str]:
    """Return the dotted paths of a command's fields that hold text or bytes."""
    found = []
    for field in fields(kind):
        annotation, name = get_type_hints(kind)[field.name], f"{path}{field.name}"
        if is_dataclass(annotation):
            found += texts(annotation, f"{name}.")  # type: ignore[arg-type]
        elif any(word in str(annotation) for word in ("str", "bytes", "Report", "Entry", "Definition")):
            found.append(name)
    return found


def test_every_text_in_a_request_has_a_size_limit() -> None:
    """A command with texts must have bounds, or be in ELSEWHERE or CUT. With bounds, each of its texts needs one."""
    # These fields need no limit of their own. They have the id of a run or a member that exists, or the key of a job
    # from a URL, and the HTTP server limits the length of URLs.
    known = {"claim.run_id", "member", "run_id", "key", "again"}
    known |= {"ciphertext.key_id", "ciphertext.nonce", "ciphertext.data", "if_nonce"}  # a node makes these
    for kind in COMMANDS:
        bounded, name = kind.bounds or None, kind.__name__
        places = (bounded is not None) + (name in ELSEWHERE) + (name in CUT)
        assert places == (1 if texts(kind) else 0), (
            f"{name} must be in one group if it has texts, else in none; texts: {texts(kind)}"
        )
        assert set(texts(kind)) - set(bounded or texts(kind)) <= known, name
    assert {type(sample) for sample in SAMPLES} == {kind for kind in COMMANDS if kind.bounds}
    assert {*ELSEWHERE, *CUT} <= {kind.__name__ for kind in COMMANDS}


def grown(path: str, value: Any, most: int) -> Any:
    """Return a value that has the type of `value` and the size `most`."""
    if isinstance(value, tuple):
        return (("p", "x" * (most - 1)),) if path in ("params", "confined") else ("x" * most,)
    return b"x" * most if isinstance(value, bytes) else "x" * most


def with_field(command: Any, path: str, value: Any) -> Any:
    first, _, rest = path.partition(".")
    return replace(command, **{first: with_field(getattr(command, first), rest, value) if rest else value})


def value_at(command: Any, path: str) -> Any:
    for name in path.split("."):
        command = getattr(command, name)
    return command


CASES = [(sample, path, bound) for sample in SAMPLES for path, bound in sample.bounds.items()]


@pytest.mark.parametrize(("sample", "path", "bound"), CASES, ids=[f"{type(s).__name__}.{p}" for s, p, _ in CASES])
def test_apply_refuses_whatever_the_size_limits_refuse(sample: Any, path: str, bound: Bound) -> None:
    """If `apply` accepted more, a node would refuse requests that the cluster accepts."""
    state = cluster("n1")
    put(state, "hello", trigger=EventTrigger("default", "e"))
    value = value_at(sample, path)
    assert oversize(with_field(sample, path, grown(path, value, bound.most))) is None
    large = with_field(sample, path, grown(path, value, bound.most + 1))
    found = oversize(large)
    assert found is not None
    assert found.code == ("too_large" if isinstance(value, bytes) else "invalid")
    assert found.detail.startswith(f"{path.rpartition('.')[2]}: ")
    assert found.detail.endswith(f", not {bound.most + 1}")
    assert isinstance(apply(state, large, NOW), Refused)


def test_keys_are_limited_in_bytes_and_names_in_characters() -> None:
    assert oversize(IncrKey("default", "é" * 256)) is None
    assert oversize(IncrKey("default", "é" * 257)) is not None
    assert oversize(ReceiveItems("default", "q", owner="é" * 512)) is None
