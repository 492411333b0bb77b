"""The process of a node: why it ended, its exit code, and the jobs of `--seed`."""

from __future__ import annotations

import errno
import socket
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from peercron.daemon import run
from peercron.daemon.run import _failure
from peercron.errors import DataDirInUse, Expelled, NoLeader, OutcomeUnknown, Refused
from peercron.execution.guardian_client.restart import GuardianNotStarted


@pytest.mark.parametrize(
    ("expelled", "had_leader", "was_stopped", "result"),
    [
        ("copied", False, False, (Expelled, "copied", 2)),
        ("removed", False, False, (Expelled, "joins as a new member at its next start", 1)),
        ("", False, False, (NoLeader, "too few of a:1, b:1 can be reached", 1)),
        ("", False, True, None),
        ("", True, False, None),
    ],
)
def test_the_exit_code_follows_from_why_a_founder_ended(
    expelled: str, had_leader: bool, was_stopped: bool, result: tuple[type[Exception], str, int] | None
) -> None:
    seats = [SimpleNamespace(address=address) for address in ("a:1", "b:1")]
    node: Any = SimpleNamespace(
        # After a restart, `peers` is empty, so the message must name the seats.
        settings=SimpleNamespace(expect=2, rejoin=True, peers=()),
        membership=SimpleNamespace(
            own=SimpleNamespace(expelled=expelled, expelled_code=expelled, had_leader=had_leader)
        ),
        status=SimpleNamespace(seats=seats),
    )
    failure = _failure(node, was_stopped=was_stopped)
    if result is None:
        assert failure is None
    else:
        error, text, code = result
        assert failure is not None
        assert isinstance(failure[0], error)
        assert text in str(failure[0])
        assert failure[1] == code


def test_without_rejoin_another_start_does_not_help_a_removed_node() -> None:
    own = SimpleNamespace(expelled="removed", expelled_code="removed", had_leader=True)
    node: Any = SimpleNamespace(settings=SimpleNamespace(rejoin=False), membership=SimpleNamespace(own=own))
    failure = _failure(node, was_stopped=False)
    assert failure is not None
    assert failure[1] == 2


@pytest.mark.parametrize(
    ("error", "code", "text"),
    [
        (GuardianNotStarted("no answer in time"), 1, "no answer in time"),
        (OSError(errno.EADDRINUSE, "address in use"), 1, "cannot listen on a:1: address in use"),
        (OSError(errno.EADDRNOTAVAIL, "no such address"), 1, "cannot listen on a:1: no such address"),
        (socket.gaierror(socket.EAI_AGAIN, "no name server"), 1, "cannot listen on a:1: no name server"),
        (OSError(errno.EACCES, "not allowed"), 2, "cannot listen on a:1: not allowed"),
        (DataDirInUse("is in use"), 1, "is in use"),
        (OSError(errno.ENOSPC, "no space left"), 1, "no room left"),
    ],
)
async def test_the_exit_code_says_whether_another_start_may_help(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], error: OSError, code: int, text: str
) -> None:
    settings: Any = SimpleNamespace(self_address="a:1", data_dir=Path("/"))

    async def fail() -> None:
        raise error

    async def start(*_: object) -> None:
        await run._start_node(cast("Any", SimpleNamespace(settings=settings, start=fail)))

    monkeypatch.setattr(run, "_start", start)
    process: Any = SimpleNamespace(received=SimpleNamespace(stopping=None), host=None)
    assert await run._start_and_run(settings, None, process) == code
    assert text in capsys.readouterr().err


async def test_a_seed_is_sent_until_its_outcome_is_known(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """While a new cluster elects its first leader, the outcome of a command may be unknown."""
    (tmp_path / "jobs.toml").write_text('[[jobs]]\nname = "a"\nshell = "true"\n')
    errors = [
        OutcomeUnknown("no answer"),
        NoLeader("none"),
        Refused("unsupported", "b is too old"),
        Refused("conflict"),
    ]
    sent: list[object] = []

    async def propose(command: object, _: float) -> None:
        sent.append(command)
        raise errors.pop(0)

    monkeypatch.setattr("peercron.daemon.seed.SEED_PAUSE_S", 0.0)
    api: Any = SimpleNamespace(settings=SimpleNamespace(seed=tmp_path / "jobs.toml"), propose=propose)
    await run._apply_seed(api)
    assert len(sent) == 4
