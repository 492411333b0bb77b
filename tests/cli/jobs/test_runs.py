"""peercron run: list, show, logs, cancel and retry."""

from __future__ import annotations

from peercron.cli.jobs.runs import run_columns
from peercron.cli.options import Options
from peercron.core.commands.external_triggers import CallHook
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import AttemptFinished
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import HookTrigger
from tests.cli.conftest import Shell
from tests.core.builders import definition
from tests.http_api.conftest import NOW_MS


def test_a_run_is_cancelled_and_retried(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    run_id = shell.ok("job", "run", "a", "-o", "name").strip()
    assert shell.ok("run", "list", "--job", "a", "--state", "running", "-o", "name").strip() == run_id
    assert "running" in shell.ok("run", "list")
    assert "cancelling" in shell.ok("run", "cancel", run_id)
    shell.node_does(shell.node.finish_attempt(run_id, "the end\n"))
    shown = shell.ok("run", "show", run_id)
    assert "attempt 1  succeeded on n1, exit 0" in shown
    assert shell.ok("run", "logs", run_id) == "the end\n"
    assert "running" in shell.ok("run", "retry", run_id)
    assert len(shell.ok("run", "list", "--job", "a", "-o", "name").split()) == 2
    assert shell("run", "show", "x/1").exit_code == 3
    assert shell("run", "list", "--state", "runing").exit_code == 2


def test_the_resources_of_an_attempt_are_shown(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    run_id = shell.ok("job", "run", "a", "-o", "name").strip()
    token = shell.node.state.runs[run_id].attempts[0].token
    ended = AttemptFinished(run_id, token, AttemptState.SUCCEEDED, NOW_MS, 0, cpu_ms=90_000, peak_bytes=50 << 20)
    shell.node_does(shell.node.do(ended))
    assert "CPU 1m 30s, memory 50.0 MiB" in shell.ok("run", "show", run_id)
    (attempt,) = shell.json("run", "show", run_id)["attempts"]
    assert (attempt["cpu_ms"], attempt["peak_bytes"]) == (90_000, 50 << 20)


def test_the_payload_of_a_webhook_is_shown(shell: Shell) -> None:
    shell.node_does(shell.node.do(PutJob(definition(trigger=HookTrigger()))))
    call = CallHook("default/job", (), Payload((b'{"ref":', b"1}"), event="push", left_out=("commits",)))
    run_id = str(shell.node_does(shell.node.do(call)).value)
    assert shell.ok("run", "payload", run_id) == '{"ref":1}'
    assert "event push, 9 bytes; fields not in params: commits" in shell.ok("run", "show", run_id)
    assert shell("run", "payload", "x/1").exit_code == 3


def test_the_list_counts_the_attempts_of_all_shards() -> None:
    (column,) = [column for column in run_columns(Options()) if column.title == "ATTEMPTS"]
    shards = [{"attempt": {"n": 2}}, {"attempt": {"n": 1}}, {"attempt": None}]
    assert column.text({"attempts": [], "shards": shards}) == "3"
    assert column.text({"attempts": [{"n": 1}, {"n": 2}]}) == "2"


def test_cancelled_runs_are_printed_as_json(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    run_id = shell.json("job", "run", "a")["id"]
    assert [(run["id"], run["cancel_requested"]) for run in shell.json("run", "cancel", run_id)] == [(run_id, True)]


def test_a_failed_run_shows_its_repair_until_its_work_is_done(shell: Shell) -> None:
    shell.ok("job", "add", "backup", "--shell", "true")
    run_id = shell.json("job", "run", "backup")["id"]
    shell.node_does(shell.node.finish_attempt(run_id, "fatal: no disk", 1))
    shown = [line.split(maxsplit=1) for line in shell.ok("run", "show", run_id).splitlines()]
    assert ["repair", f"peercron run retry {run_id}"] in shown
    shell.node_does(shell.node.finish_attempt(shell.json("run", "retry", run_id)["id"]))
    assert "peercron" not in shell.ok("run", "show", run_id)
