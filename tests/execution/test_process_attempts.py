"""A node and its guardian exchange messages about attempts. These tests start no process."""

from __future__ import annotations

import math
from pathlib import Path

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import Background, ClassTask, CommandTask, EnvEntry, SecretSource
from peercron.execution import process_attempts
from peercron.execution.constants import CLASS_PROCESSES_WAITING
from peercron.execution.interfaces import AttemptResult, Until
from tests.execution.fake_guardian import WALL_MS, NodeWithFakeGuardian, turn

COMMAND = CommandTask(argv=("true",))
#: The message that tells the guardian that the node has no lease.
NO_LEASE = {"do": "lease", "stop_at": -math.inf, "kill_at": -math.inf}


@pytest.fixture
def node(tmp_path: Path) -> NodeWithFakeGuardian:
    return NodeWithFakeGuardian(tmp_path)


async def test_the_guardian_gets_everything_about_an_attempt(tmp_path: Path) -> None:
    node = NodeWithFakeGuardian(tmp_path, ca=tmp_path / "ca.pem")
    entry = EnvEntry("A", SecretSource.FILE, "/secret")
    task = CommandTask(("echo", "x"), "", (entry,), "/srv", "www", 1 << 20, Background.KEEP)
    node.launch(
        task, timeout_ms=1_500, kill_grace_ms=2_500, until=Until(8.0, 9.0), held=True, processes_max=7,
        payload=b"\xff", results="{}",
    )  # fmt: skip
    expected = {
        "key": "5-r%2F1",
        "argv": ["echo", "x"],
        "shell": "",
        "env": [["A", "file", "/secret"]],
        "cwd": "/srv",
        "user": "www",
        "variables": {"PEERCRON_CACERT": str(tmp_path / "ca.pem"), "PEERCRON_RUN_ID": "r/1"},
        "timeout_s": 1.5,
        "grace_s": 2.5,
        "worker": False,
        "work": "",
        "keep": True,
        "until": [8.0, 9.0],
        "held": True,
        "processes": 7,
        "memory": 1 << 20,
        "background": True,
        "input": "/w==",
        "results": "{}",
    }
    known = ("run_id", "token", "attempt", "job_key", "slot_ms", "timeout_ms", "kill_grace_ms")
    expected["attempt"] = {name: getattr(node.supervisor.running["r/1", 5], name) for name in known}
    assert node.guardian.take() == [NO_LEASE, {"do": "launch", "launch": expected}]


async def test_a_plain_command_has_the_defaults(node: NodeWithFakeGuardian) -> None:
    node.launch(CommandTask(shell="true"))
    launch = node.guardian.take()[1]["launch"]
    assert (launch["keep"], launch["until"], launch["held"], launch["background"]) == (False, [], False, False)
    assert (launch["processes"], launch["memory"], launch["timeout_s"]) == (1_024, 0, 0)
    assert launch.keys().isdisjoint({"input", "results"})


async def test_the_lease_is_sent_only_while_attempts_run(node: NodeWithFakeGuardian) -> None:
    leases = [{"do": "lease", "stop_at": float(n), "kill_at": n + 0.5} for n in range(5)]
    node.supervisor.set_lease(0.0, 0.5)
    assert node.guardian.take() == []
    node.launch(COMMAND)
    node.launch(COMMAND, token=6)
    assert [each for each in node.guardian.take() if each["do"] == "lease"] == leases[:1]
    node.supervisor.set_lease(1.0, 1.5)
    assert node.guardian.take() == leases[1:2]
    node.launch(COMMAND, token=7)
    assert [each["do"] for each in node.guardian.take()] == ["launch"]
    for token in (5, 6, 7):
        await node.hear_end(f"{token}-r%2F1")
    node.supervisor.set_lease(2.0, 2.5)
    assert node.guardian.take() == []
    node.launch(COMMAND, token=8)
    assert node.guardian.take()[0] == leases[2]


async def test_attempts_wait_for_the_next_guardian(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND, token=1)
    node.guardian.alive = False
    for token in (2, 3, 4):
        node.launch(COMMAND, token=token)
    node.supervisor.stop("r/1", 3, "enough")
    node.restarter._on_dead({})
    await turn()
    assert node.take_results() == [
        (3, "cancelled", "enough", False),
        (1, "lost", "the guardian of the node died", False),
    ]
    node.guardian.alive = True
    node.guardian.take()
    node.restarter._on_ready()
    lease, *launches = node.guardian.take()
    assert lease == NO_LEASE
    assert [each["launch"]["key"] for each in launches] == ["2-r%2F1", "4-r%2F1"]
    node.restarter._on_ready()
    assert node.guardian.take() == [], "a launch is sent once"


async def hear_late_lease(node: NodeWithFakeGuardian, token: int) -> None:
    """Let the guardian report that it has not started an attempt, because the lease had ended."""
    await node.hear_end(
        f"{token}-r%2F1", outcome="lost", reason="not started: the node has no lease", never_started=True
    )


async def test_an_attempt_whose_lease_was_late_starts_with_the_next_lease(node: NodeWithFakeGuardian) -> None:
    for token in (1, 2, 3, 4):
        node.launch(COMMAND, token=token)
    node.guardian.take()
    node.supervisor.stop("r/1", 2, "enough")
    for token in (1, 2, 3):
        await hear_late_lease(node, token)
    assert node.take_results() == [(2, "lost", "not started: the node has no lease", True)], "it was cancelled"
    node.supervisor.stop("r/1", 3, "enough")
    await turn()
    assert node.take_results() == [(3, "cancelled", "enough", False)]
    node.guardian.take()
    node.supervisor.set_lease(1.0, 1.5)
    assert [each.get("launch", {}).get("key") for each in node.guardian.take()] == [None, "1-r%2F1"]
    node.supervisor.set_lease(2.0, 2.5)
    assert [each["do"] for each in node.guardian.take()] == ["lease"], "it is started once"


async def test_an_attempt_that_waits_for_a_lease_ends_with_the_session(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND, token=1)
    node.launch(COMMAND, token=2)
    await hear_late_lease(node, 1)
    node.commands.end_all("the session was lost")
    await hear_late_lease(node, 2)
    assert node.take_results() == [
        (1, "lost", "not started: the session was lost", True),
        (2, "lost", "not started: the node has no lease", True),
    ]


async def test_an_attempt_that_was_not_sent_ends_with_the_session(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND, token=1)
    node.guardian.alive = False
    node.launch(COMMAND, token=2)
    node.guardian.alive = True
    node.commands.end_all("the session was lost")
    await turn()
    assert node.take_results() == [(2, "lost", "not started: the session was lost", True)]
    assert node.guardian.take()[-1] == {"do": "end_all", "reason": "the session was lost"}


async def test_a_stop_and_a_release_are_passed_on(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND, held=True)
    node.guardian.take()
    node.supervisor.release("r/1", 5)
    assert node.guardian.take() == [], "the attempt is not prepared yet"
    await node.hear("held")
    assert list(node.supervisor.ready) == [("r/1", 5)]
    for token in (5, 6):
        node.supervisor.release("r/1", token)
        node.supervisor.stop("r/1", token, "enough")
    key = "5-r%2F1"
    assert node.guardian.take() == [{"do": "release", "key": key}, {"do": "stop", "key": key, "reason": "enough"}]


async def test_an_unknown_message_of_a_newer_guardian_does_not_end_the_attempt(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND)
    await node.hear("paused", outcome="succeeded")
    assert (node.take_results(), set(node.supervisor.running)) == ([], {("r/1", 5)})
    await node.hear_end()
    assert len(node.take_results()) == 1


async def test_a_result_has_everything_that_the_guardian_reports(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND)
    await node.hear("started", started_ms=7)
    more = {"deadline_passed": True, "never_started": True, "result": "{}", "cpu_ms": 3, "peak_bytes": 4}
    await node.hear_end("5-r%2F1", outcome="failed", exit_code=2, reason="why", output_tail="tail", **more)
    await node.hear_end()  # a second report is ignored
    assert node.started == [("r/1", 5, 7)]
    assert node.finished == [
        AttemptResult("r/1", 5, AttemptState.FAILED, 2, 7, 9, "why", "tail", True, True, "{}", 3, 4)
    ]


async def test_a_guardian_of_an_older_release_reports_less(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND)
    await node.hear_end()
    assert node.finished == [AttemptResult("r/1", 5, AttemptState.SUCCEEDED, 0, 7, 9, "")]


async def test_a_job_class_runs_in_a_worker_and_others_are_started(node: NodeWithFakeGuardian) -> None:
    node.launch(ClassTask("m:C"), payload=b"x")
    messages = node.guardian.take()
    assert [each["do"] for each in messages] == ["lease", "assign", *["warm"] * CLASS_PROCESSES_WAITING]
    assert "input" not in messages[1]["launch"], "the payload is sent once, as a part of the work"
    node.restarter._on_dead({})
    node.restarter._on_ready()
    assert [each["do"] for each in node.guardian.take()] == ["lease", *["warm"] * CLASS_PROCESSES_WAITING]


async def test_a_command_starts_no_workers(tmp_path: Path) -> None:
    node = NodeWithFakeGuardian(tmp_path, modules=("m",))
    node.launch(COMMAND)
    assert [each["do"] for each in node.guardian.take()] == ["lease", "launch"]


async def test_only_reports_about_unknown_attempts_are_logged(
    node: NodeWithFakeGuardian, caplog: pytest.LogCaptureFixture
) -> None:
    await node.hear("started", "worker-9", started_ms=7)
    assert caplog.text == ""
    await node.hear("started", "9-unknown", started_ms=7)
    assert "9-unknown" in caplog.text


async def test_a_task_must_fit_into_a_message(node: NodeWithFakeGuardian, monkeypatch: pytest.MonkeyPatch) -> None:
    node.launch(COMMAND)
    size = len(process_attempts.encode(node.guardian.take()[1]))
    for token, limit in ((6, size), (7, size - 1)):
        monkeypatch.setattr(process_attempts, "LINE_BYTES_MAX", limit)
        node.launch(COMMAND, token=token)
    await turn()
    assert node.finished == [
        AttemptResult("r/1", 7, AttemptState.FAILED, None, None, WALL_MS, f"the task is larger than {size - 1} bytes")
    ]
    assert len(node.guardian.take()) == 1
