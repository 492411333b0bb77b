"""`peercron demo` checks that each slot is in the ledger exactly once, and refuses contradictory options."""

from __future__ import annotations

import os
import socket
import subprocess
from contextlib import ExitStack, nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from click.testing import CliRunner

from peercron.cli.cluster.demo import scenario
from peercron.cli.cluster.demo.check import LedgerCheck, SampleJob
from peercron.cli.cluster.demo.jobs import FAILING, RUN_AT_START, set_up_shop, short_jobs, with_mistake
from peercron.cli.cluster.demo.nodes import FIRST_HTTP_PORT, FIRST_PEER_PORT, DemoNode, NodeEnded, make_nodes
from peercron.cli.cluster.demo.output import Excerpt, attempt_line
from peercron.cli.cluster.demo.scenario import Scenario
from peercron.cli.errors import FAILED
from peercron.cli.root import cli
from peercron.client import Connection
from peercron.client.node_directory import reserve_port
from peercron.clock import ManualClock, SystemClock
from peercron.embedded.host_node.placement import Ports
from peercron.formats.jobspec.parse import read_document
from peercron.system.text.terminal_text import last_shown_line
from peercron.units import format_instant

EVERY_SECOND = SampleJob({"name": "a"}, every_ms=1_000)


def row(slot: int, **more: Any) -> dict[str, Any]:
    return {
        "run": f"a/{slot}",
        "slot": slot,
        "manual": False,
        "outcome": "succeeded",
        "attempts": 1,
        "node": "n1",
    } | more


def checked(entries: list[dict[str, Any]], job: SampleJob = EVERY_SECOND, kept: int = 1_000) -> LedgerCheck:
    check = LedgerCheck()
    check.check_job(job, entries, after_ms=1_500, through_ms=5_200, kept=kept)
    return check


def test_the_check_passes_if_every_slot_is_there_once() -> None:
    check = checked(
        [row(2_000), row(3_000, attempts=2, node="n2"), row(4_000, outcome="missed", node=None), row(5_000)]
    )
    assert check.passed
    assert (check.slots, check.second_attempts) == (4, 1)
    assert check.outcomes == {"succeeded": 3, "missed": 1}
    assert check.runs_of == {"n1": 2, "n2": 1}


def test_a_slot_without_an_entry_is_missing() -> None:
    assert checked([row(2_000), row(4_000), row(5_000)]).missing == ["a 3000"]


def test_a_slot_with_two_entries_is_doubled() -> None:
    check = checked([row(2_000), row(3_000), row(3_000), row(4_000), row(5_000)])
    assert (check.doubled, check.passed) == (["a 3000"], False)


def test_runs_by_hand_do_not_count() -> None:
    assert checked([row(2_000), row(3_000), row(3_000, manual=True), row(4_000), row(5_000)]).passed


def test_entries_that_the_ledger_has_dropped_are_not_missing() -> None:
    assert checked([row(4_000), row(5_000)], kept=2).passed


def test_slots_after_the_end_are_allowed() -> None:
    assert checked([row(n * 1_000) for n in range(2, 8)]).passed


def test_a_job_with_a_fixed_time_has_one_slot() -> None:
    once = SampleJob({"name": "once"}, at_ms=3_000)
    assert checked([row(3_000)], once).passed
    assert checked([], once).missing == ["once 3000"]
    assert checked([], SampleJob({"name": "once"}, at_ms=9_000)).passed


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        (("--nodes", "2", "--kill-leader-at", "1s"), "a cluster of 2 has no majority"),
        (("--for", "5s", "--kill-leader-at", "5s"), "must be less than --for"),
        (("--nodes", "0"), "1<=x<=9"),
        (("--for", "soon"), "duration"),
    ],
)
def test_options_that_cannot_work_are_refused(args: tuple[str, ...], expected: str) -> None:
    result = CliRunner().invoke(cli, ["demo", *args])
    assert (result.exit_code, expected in " ".join(result.stderr.split())) == (2, True)


def test_other_ports_are_used_if_a_default_port_is_taken(tmp_path: Path) -> None:
    try:
        held = socket.create_server(("127.0.0.1", FIRST_PEER_PORT))
    except OSError:
        held = None
    with ExitStack() as claim:
        nodes = make_nodes(3, tmp_path, claim)
    assert len({node.peer for node in nodes} | {node.http for node in nodes}) == 6
    assert f"127.0.0.1:{FIRST_PEER_PORT}" not in nodes[0].peers
    if held is not None:
        held.close()


def test_the_demo_leaves_a_port_to_an_application_that_has_reserved_it(tmp_path: Path) -> None:
    with reserve_port(FIRST_HTTP_PORT + 2, "127.0.0.1") or nullcontext(), ExitStack() as claim:
        assert make_nodes(3, tmp_path, claim)[2].http != f"127.0.0.1:{FIRST_HTTP_PORT + 2}"


def test_an_application_leaves_the_ports_to_a_demo_whose_nodes_do_not_listen_yet(tmp_path: Path) -> None:
    ports = Ports()
    with ExitStack() as claim:
        nodes = make_nodes(3, tmp_path, claim)
        chosen = ports.first_free(nodes[0].peer, "")
        ports.release(chosen)
    assert chosen not in nodes[0].peers


def test_two_demos_that_start_together_get_different_ports(tmp_path: Path) -> None:
    with ExitStack() as one, ExitStack() as other:
        first, second = (make_nodes(3, tmp_path, claim) for claim in (one, other))
    assert first[0].peers != second[0].peers


def test_an_unfinished_run_is_reported_and_its_slot_is_not_missing() -> None:
    check = LedgerCheck()
    run = {"job": "default/a", "slot": 3_000, "state": "queued", "reason": "no eligible node"}
    check.add_unfinished([run])
    check.check_job(EVERY_SECOND, [row(2_000), row(4_000)], after_ms=1_500, through_ms=5_200, kept=1_000)
    assert check.unfinished == ["a 3000 (queued: no eligible node)"]
    assert (check.missing, check.passed) == (["a 5000"], False)


def test_a_run_that_stays_queued_fails_the_demo(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    demo = Scenario(nodes=3, for_s=None, kill_at_s=None, as_json=False, keep=False)
    monkeypatch.setattr(scenario, "FINISH_S", 0)
    monkeypatch.setattr(Scenario, "_connection", lambda _: Cluster())
    check = demo._check_ledger([EVERY_SECOND], {"default/a": JOB})
    assert demo._report(check) == FAILED
    assert capsys.readouterr().out.splitlines()[-2:] == [
        "1 not finished: a 3000 (queued: no eligible node)",
        "the demo FAILED",
    ]


JOB = {"namespace": "default", "name": "a", "uid": "1", "revision": 4, "created_at": "9999-01-01T00:00:00Z"}


def test_jobs_that_the_user_has_changed_are_not_checked() -> None:
    jobs = [SampleJob({"name": name}, every_ms=1_000) for name in "abc"]
    before = {job.key: JOB for job in jobs}
    check = LedgerCheck()
    now = {"default/b": JOB, "default/c": JOB | {"revision": 9}, "default/mine": JOB, "ops/b": JOB}
    assert check.leave_out_changed(jobs, before, now) == [jobs[1]]
    assert check.passed
    lines = list(check.lines(["n1"]))
    assert lines[2:5] == [
        "not checked: a, which was removed",
        "not checked: c, which was changed",
        "not checked: mine, ops/b, which you have added",
    ]


class Cluster:
    """A cluster with a run that stays queued, and a run that has ended."""

    ask = Connection.ask

    def request(self, method: str, path: str, body: object = None, *, params: object = None) -> Any:
        run = {"job": "default/a", "slot": 3_000, "state": "queued", "reason": "no eligible node", "finished_at": None}
        ended = run | {"finished_at": "2026"}
        rows = {"runs": [run, ended], "jobs": [JOB | {"running": 0, "queued": 1}], "ledger": []}
        return SimpleNamespace(json=rows)


def test_a_failed_run_does_not_fail_the_check() -> None:
    assert checked([row(n * 1_000, outcome="failed") for n in range(2, 6)]).passed


def test_a_job_of_another_namespace_is_checked_under_its_key() -> None:
    job = SampleJob({"namespace": "etl", "name": "a"}, every_ms=1_000)
    assert checked([row(2_000), row(4_000), row(5_000)], job).missing == ["etl/a 3000"]


def test_the_sample_jobs_are_valid_and_described(tmp_path: Path) -> None:
    jobs = short_jobs("http://127.0.0.1:1", 1_000) + set_up_shop(tmp_path)
    assert len(read_document({"jobs": [job.definition for job in jobs]}).specs) == len(jobs)
    assert all(job.definition["description"] and job.definition["tags"] for job in jobs)
    assert {job.key for job in jobs if "on purpose" in job.definition["description"]} == set(FAILING)
    assert {job.key for job in jobs} >= set(RUN_AT_START)


def run_in_shop(job: SampleJob, slot_s: float = 0) -> subprocess.CompletedProcess[str]:
    keys = job.definition
    environ = keys.get("env", {}) | {"PEERCRON_SLOT": format_instant(int(slot_s * 1_000))}
    return subprocess.run(keys["command"], cwd=keys["cwd"], env=environ, capture_output=True, text=True, check=False)


@pytest.mark.processes
def test_the_second_revision_makes_billing_fail_with_a_real_error(tmp_path: Path) -> None:
    job = next(job for job in set_up_shop(tmp_path) if job.key == "billing/charge")
    failed = run_in_shop(with_mistake(job))
    assert failed.returncode == 1
    assert failed.stderr.endswith("\x1b[1;31msqlite3.OperationalError: unable to open database file\x1b[0m\n")


@pytest.mark.processes
@pytest.mark.parametrize(("since_start_s", "slot_age_s", "fails"), [(20, 0, True), (20, 11, False), (35, 0, False)])
def test_the_rates_fail_for_some_slots_until_a_retry(tmp_path: Path, since_start_s, slot_age_s, fails) -> None:
    job = next(job for job in set_up_shop(tmp_path) if job.key == "etl/fx-rates")
    slot_s = SystemClock().wall_ms() // 1_000 - slot_age_s
    os.utime(tmp_path / "shop.py", (0, slot_s - since_start_s))
    done = run_in_shop(job, slot_s)
    assert (done.returncode, last_shown_line(done.stderr).startswith(FAILING[job.key])) == (fails, fails)


@pytest.mark.parametrize(
    ("key", "state", "output", "end"),
    [
        (
            "billing/charge",
            "failed",
            "\x1b[31msqlite3.OperationalError: no\x1b[0m\n",
            "on purpose: OperationalError",
        ),
        ("billing/charge", "failed", "x\nMemoryError\n", "MemoryError"),
        ("infra/check-db", "failed", "sqlite3.OperationalError: no\n", "sqlite3.OperationalError: no"),
        ("billing/charge", "lost", "x\n", "why"),
        ("etl/orders", "succeeded", "x\n07:30:00 \x1b[32mDONE\x1b[0m 5 orders\n", "5 orders"),
    ],
)
def test_only_the_planned_errors_are_called_on_purpose(key: str, state: str, output: str, end: str) -> None:
    attempt = {"n": 1, "node": "n1", "state": state, "reason": "why", "started_at": "1970-01-01T00:00:01Z"}
    run = {"job": key, "slot": 1_000, "attempts": [attempt], "output_tail": output}
    assert attempt_line(run, attempt, in_shop=True).partition(" ms  ")[2] == end


def test_the_excerpt_has_three_runs_after_each_event_the_run_that_moves_and_unplanned_failures() -> None:
    excerpt = Excerpt()

    def takes(job: str, *states: str, slot: int = 0) -> bool:
        attempts: Any = [{"state": state} for state in states]
        return excerpt.takes({"job": job, "slot": slot, "attempts": attempts}, attempts[-1])

    assert [takes("default/hello", "succeeded") for _ in range(4)] == [True, True, True, False]
    excerpt.begin_again(2)
    assert [takes("default/hello", "succeeded", slot=n) for n in range(1, 6)] == [False, True, True, True, False]
    assert [takes("default/cron", "succeeded"), takes("billing/charge", "failed")] == [False, False]
    assert not takes("shop/reindex", "lost")
    assert [takes("default/cron", "failed"), takes("default/report", "lost", "succeeded")] == [True, True]


def test_a_takeover_is_timed_from_the_signal_and_without_the_exit(monkeypatch: pytest.MonkeyPatch) -> None:
    clock: Any = ManualClock()
    process: Any = SimpleNamespace(kill=lambda: clock.advance(0.5), wait=lambda: clock.advance(2), poll=lambda: None)
    nodes = [DemoNode(name, "", "", Path(), (), process=process) for name in ("n1", "n2")]
    monkeypatch.setattr(DemoNode, "get", lambda *_, **__: {"leader": "n2", "term": 2, "runs": []})
    demo = Scenario(nodes=3, for_s=None, kill_at_s=0, as_json=False, keep=False, clock=clock, demo_nodes=nodes)
    monkeypatch.setattr(Scenario, "_status", lambda _: {"leader": "n1", "term": 1})
    monkeypatch.setattr(Scenario, "_start_run_on", lambda *_: None)
    demo._kill_leader(restart_at_s=8)
    assert [takeover.after_ms for takeover in demo.takeovers] == [500]
    assert clock.monotonic() == 2.5, "the process is gone before its restart"


def test_a_demo_whose_nodes_do_not_get_ready_quotes_their_logs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    nodes = [DemoNode(name, "", "", tmp_path, ()) for name in ("n1", "n2", "n3")]
    for node, text in zip(nodes, ("ready", "no_leader", ""), strict=True):
        node.log.write_text(text)
    monkeypatch.setattr(DemoNode, "start", lambda _: None)
    monkeypatch.setattr(DemoNode, "is_ready", lambda node: node.name == "n1")
    monkeypatch.setattr(scenario, "START_S", 0)
    demo = Scenario(nodes=3, for_s=None, kill_at_s=None, as_json=False, keep=False, demo_nodes=nodes)
    with pytest.raises(NodeEnded, match=r"is the host busy\?\nn2: no_leader\nn3: its log is empty$"):
        demo._start_nodes()
