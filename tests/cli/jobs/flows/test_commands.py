"""peercron flow: list, show, retry and cancel."""

from __future__ import annotations

import pytest

from peercron.core.commands import Command
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import PlaceRun, RunJob
from peercron.core.model.policies import FlowPolicy
from peercron.core.model.triggers import CronTrigger, ManualTrigger
from tests.cli.conftest import Shell
from tests.core.builders import definition


def do(shell: Shell, command: Command) -> None:
    shell.node_does(shell.node.do(command))


@pytest.fixture
def night(shell: Shell) -> Shell:
    """Store the jobs of a flow: extract → clean_a, clean_b → load."""
    do(shell, PutJob(definition("extract", trigger=CronTrigger("0 2 * * *", "Asia/Tokyo"), flow=FlowPolicy(None, 1))))
    for name, after in (("clean_a", "extract"), ("clean_b", "extract"), ("load", "clean_a clean_b")):
        upstream = tuple(f"default/{key}" for key in after.split())
        do(shell, PutJob(definition(name, trigger=ManualTrigger(), after=upstream)))
    return shell


def run(shell: Shell, **exit_codes: int) -> None:
    """Run the flow that begins with extract. Each job ends with the exit code given for it, or with 0."""
    do(shell, RunJob("default/extract", (("region", "eu"),)))
    end_all(shell, **exit_codes)


def end_all(shell: Shell, **exit_codes: int) -> None:
    """End all live runs. Then end the runs of the next steps, until no run is left."""
    state = shell.node.state
    while state.runs:
        for row in [row for row in state.runs.values() if row.attempts]:
            code = exit_codes.get(row.job_key.removeprefix("default/"), 0)
            shell.node_does(shell.node.finish_attempt(row.id, exit_code=code))
        for run_id in list(state.unplaced):
            do(shell, PlaceRun(run_id))


def test_a_failed_flow_shows_the_failed_step_and_the_command_that_repairs_it(night: Shell) -> None:
    run(night, clean_a=1)
    title, row, advice = night.ok("flow", "list", "--since", "8h", TZ="Asia/Tokyo").splitlines()
    assert title.split() == ["FLOW", "SLOT", "STATE", "STEPS", "TOOK", "WHERE", "IT", "STANDS"]
    assert row.split()[:4] == ["extract", "2027-01-15", "17:00", "Asia/Tokyo"]
    assert "2 succeeded, 1 failed, 1 skipped" in row
    assert row.endswith("clean_a failed: exit code 1")
    assert advice == "When the cause is fixed: peercron flow retry extract --slot '2027-01-15 17:00'"
    head, _, *steps, repair = night.ok("flow", "show", "extract").splitlines()
    assert head == "flow extract of 2027-01-15 17:00 Asia/Tokyo, region=eu: failed, 0ms"
    assert [line.split()[:2] for line in steps] == [
        ["extract", "succeeded"],
        ["clean_a", "failed"],
        ["clean_b", "succeeded"],
        ["load", "skipped"],
    ]
    assert steps[1].endswith("exit code 1")
    assert repair == (
        "When the cause is fixed: peercron flow retry extract     (runs clean_a, load; keeps extract, clean_b)"
    )
    assert night.json("flow", "show", "clean_a")["id"] == night.ok("flow", "list", "-o", "name").strip()


def test_a_flow_is_retried_as_a_whole_or_from_a_step(night: Shell) -> None:
    run(night, clean_a=1)
    assert night.ok("flow", "retry", "extract", "--dry-run") == (
        "flow extract of 2027-01-15 17:00 Asia/Tokyo: would run clean_a, load; keeps extract, clean_b\n"
    )
    assert "runs clean_a, load; keeps" in night.ok("flow", "retry", "extract")
    end_all(night)
    assert "succeeded" in night.ok("flow", "show", "extract").splitlines()[0]
    refused = night("flow", "retry", "extract")
    assert (refused.exit_code, "add --from STEP" in refused.stderr) == (6, True)
    assert "runs clean_b, load; keeps extract, clean_a" in night.ok("flow", "retry", "extract", "--from", "clean_b")


def test_a_flow_is_found_by_its_slot_and_its_id(night: Shell) -> None:
    run(night)
    flow_id = night.ok("flow", "list", "-o", "name").strip()
    for which in (("extract", "--slot", "2027-01-15"), ("extract", "--slot", "2027-01-15T08:00:00Z"), (flow_id,)):
        assert night.json("flow", "show", *which)["id"] == flow_id
    for which, says in (
        (("extract", "--slot", "2027-01-14"), "has no flow with slot 2027-01-14"),
        (("extrct",), "no job"),
        (("a9-0/m34",), "there is no flow a9-0/m34"),
    ):
        answer = night("flow", "show", *which)
        assert (answer.exit_code, says in answer.stderr) == (3, True), answer.stderr


def test_a_live_flow_is_cancelled(night: Shell) -> None:
    do(night, RunJob("default/extract"))
    assert "so far" in night.ok("flow", "show", "extract")
    assert night.ok("flow", "cancel", "extract") == "flow extract of 2027-01-15 17:00 Asia/Tokyo: cancelling\n"
    end_all(night)
    assert "cancelled" in night.ok("flow", "list", "--state", "cancelled")
    assert night("flow", "cancel", "extract").exit_code == 3


@pytest.mark.parametrize("option", ["--slot", "--from"])
def test_an_empty_option_is_refused_instead_of_selecting_the_newest_flow(night: Shell, option: str) -> None:
    run(night, clean_a=1)
    refused = night("flow", "retry", "extract", option, "")
    assert (refused.exit_code, night.json("flow", "show", "extract")["state"]) == (2, "failed")
    assert "must not be empty" in refused.stderr


def test_a_run_of_a_flow_is_retried_alone(night: Shell) -> None:
    run(night, clean_a=1)
    failed = night.json("flow", "show", "extract")["steps"][1]["run"]
    flow_id = night.json("flow", "show", "extract")["id"]
    assert ["flow", flow_id] in [line.split() for line in night.ok("run", "show", failed).splitlines()]
    night.ok("run", "retry", failed, "--alone")
    end_all(night)
    assert night.json("flow", "show", "extract")["state"] == "failed", "--alone does not start the next job"
    night.ok("run", "retry", failed)
    end_all(night)
    assert night.json("flow", "show", "extract")["state"] == "succeeded"


def test_the_advice_names_an_earlier_flow_that_failed(night: Shell) -> None:
    run(night, clean_a=1)
    run(night)
    (failed,) = night.json("flow", "list", "--state", "failed")
    assert night.ok("flow", "list").splitlines()[-1].endswith(f"retry {failed['id']}"), (
        "two flows have this slot, so the advice has the id"
    )
    refused = night("flow", "retry", "extract")
    assert refused.exit_code == 6
    advice = f"to retry another flow (failed): peercron flow retry {failed['id']}"
    assert advice in refused.stderr
    do(night, RunJob("default/extract"))
    refused = night("flow", "retry", "extract")
    assert "is still running" in refused.stderr
    assert advice in refused.stderr


def test_a_step_without_a_namespace_is_in_the_namespace_of_its_flow(shell: Shell) -> None:
    do(shell, PutJob(definition("a", namespace="ops")))
    do(shell, PutJob(definition("b", namespace="ops", trigger=ManualTrigger(), after=("ops/a",))))
    do(shell, RunJob("ops/a"))
    end_all(shell)
    assert "would run ops/b; keeps ops/a" in shell.ok("flow", "retry", "ops/a", "--from", "b", "--dry-run")
    assert shell("flow", "retry", "ops/a", "--from", "c").exit_code == 3


def failed_orders(shell: Shell, count: int) -> list[str]:
    """Let so many flows fail in clean_a. Returns their ids, the oldest first."""
    for order in range(count):
        do(shell, RunJob("default/extract", (("order", str(order)),)))
        end_all(shell, clean_a=1)
    return shell.ok("flow", "list", "-o", "name").split()[::-1]


def test_all_unrepaired_flows_are_retried_with_the_command_of_the_report(night: Shell) -> None:
    flows = failed_orders(night, 2)
    assert "peercron flow retry extract --all" in night("report").stdout
    assert night.ok("flow", "retry", "extract", "--all", "--dry-run").splitlines() == [
        f"flow {flow}: would run clean_a, load" for flow in flows
    ]
    assert night.ok("flow", "retry", "extract", "--all", "-o", "name").split() == flows
    end_all(night)
    assert night("report").exit_code == 0
    assert night.ok("flow", "retry", "extract", "--all").strip() == "extract has no unrepaired flow"


def test_a_retry_of_all_says_how_many_flows_are_left(night: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.apply.flows.retry_and_cancel.QUEUED_SLOTS_MAX", 1)
    failed_orders(night, 3)
    result = night("flow", "retry", "extract", "--all")
    assert result.exit_code != 0
    assert "2 flows are not retried" in result.stderr
    assert "try again when they have ended" in result.stderr


def test_a_dismissal_guesses_no_flow(night: Shell) -> None:
    flows = failed_orders(night, 3)
    assert "has 3 unrepaired flows" in night("flow", "dismiss", "extract").stderr
    assert night("flow", "dismiss", flows[0], "--all").exit_code == 2
    assert night("flow", "dismiss", "extract", "--all", "--slot", "2026-12-18").exit_code == 2
    assert night.ok("flow", "dismiss", flows[0]).strip() == f"flow {flows[0]}: dismissed"
    assert night.ok("flow", "dismiss", "extract", "--all", "-o", "name").split() == flows[1:]
    assert night("report").exit_code == 0
    assert "When the cause is fixed" not in night.ok("flow", "list")


def test_flows_of_one_second_are_named_by_their_ids(night: Shell) -> None:
    (failed,) = failed_orders(night, 1)
    run(night)
    assert failed in night.ok("flow", "list").splitlines()[2]
    assert f"peercron flow retry {failed}" in night("flow", "retry", "extract").stderr


def test_a_deletion_says_how_many_unrepaired_flows_it_gives_up(night: Shell) -> None:
    failed_orders(night, 2)
    said = night.ok("job", "rm", "--yes", "load", "clean_a", "clean_b", "extract")
    assert 'job "extract" deleted, with 2 unrepaired flows' in said
