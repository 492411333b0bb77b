"""`logs grep` on two real voters and a real worker finds a text, or says what it has not searched."""

import pytest
from click.testing import CliRunner

from peercron.cli.root import cli
from tests.e2e.processes import wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected

PARTS = {"mode": "parallel", "shards": 33}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with fleet_in(tmp_path_factory.mktemp("fleet"), 2, "--profile", "wan") as fleet:
        wait_connected(fleet.spawn("one"))
        yield fleet


def grep(fleet, text, job):
    """Return the exit code and the output. They must be the same at the voter of the worker and at the other one."""
    token, results = fleet._headers["Authorization"].split()[1], set()
    for node in fleet.cluster.nodes:
        env = {"PEERCRON_ADDR": f"{node.host}:{node.http_port}", "PEERCRON_TOKEN": token, "COLUMNS": "300"}
        result = CliRunner().invoke(cli, ["logs", "grep", text, "--job", job], env=env, catch_exceptions=False)
        results.add((result.exit_code, result.output))
    assert len(results) == 1, results
    return results.pop()


def run(fleet, name, **keys):
    fleet.add_job(name, **keys)
    return fleet.ended(fleet.start_run(name))["id"]


def test_a_live_run_on_a_worker_is_searched(fleet):
    fleet.add_job("live", shell="echo a Needle; sleep 600")
    run_id = fleet.start_run("live").replace("/", "%2F")
    wait_for(lambda: fleet.request("GET", f"/v1/runs/{run_id}/log/lines")["lines"], "the line")
    found, absent = grep(fleet, "needle", "live"), grep(fleet, "thread", "live")
    fleet.request("POST", f"/v1/runs/{run_id}:cancel", {})
    assert (found[0], found[1].count("one   a Needle")) == (0, 1), found
    assert absent == (3, "no output has this text\n")


def test_each_of_33_parts_is_searched(fleet):
    run(fleet, "parts", shell="[ $PEERCRON_SHARD_INDEX = 7 ] || echo needle", **PARTS)
    code, output = grep(fleet, "needle", "parts")
    assert (code, output.count("needle")) == (0, 32), output
    assert grep(fleet, "thread", "parts")[0] == 3


def test_a_middle_that_only_the_worker_has_is_searched(fleet):
    shell = "seq 400000; echo needle; seq 2500000"
    name = run(fleet, "long", shell=shell, keep={"attempt_output_max": "64MiB"}).replace("/", "%2F")
    wait_for(lambda: list(fleet.folder.glob(f"*/output-copies/*{name}.log.gz")), "the copy", 60)
    code, output = grep(fleet, "needle", "long")
    assert (code, output.count("needle"), "not searched" in output) == (0, 1, False), output


@pytest.mark.parametrize("workers", [[], ["web"]])
def test_a_dropped_middle_is_named(fleet, workers):
    name, shell = f"dropped{len(workers)}", "seq 200000; echo needle; seq 700000; echo end"
    run_id = run(fleet, name, shell=shell, workers=workers, keep={"attempt_output_max": "2MiB"})
    code, output = grep(fleet, "needle", name)
    assert (code, run_id in output, "were dropped" in output, "no output has" in output) == (5, True, True, False)
    code, output = grep(fleet, "end", name)
    assert (code, "were dropped" in output) == (0, True)


def test_parts_that_their_worker_has_removed_are_named(fleet):
    from peercron.execution.outputs.retention import prune

    run(fleet, "removed", shell="echo needle", **PARTS)
    prune(fleet.folder / "one" / "output", keep=(), files_max=0, bytes_max=0)
    code, output = grep(fleet, "needle", "removed")
    assert (code, "33 outputs" in output, "has removed" in output) == (5, True, True), output


def test_parts_on_a_worker_that_is_offline_are_named(fleet):
    wait_connected(worker := fleet.spawn("two"))
    run(fleet, "away", shell="echo needle", nodes=["two"], **PARTS)
    run(fleet, "short", shell="echo needle", nodes=["two"])
    worker.stop()
    code, output = grep(fleet, "needle", "away")
    assert (code, "worker two, which ran the attempt, is offline" in output) == (5, True), output
    assert [grep(fleet, text, "short")[0] for text in ("needle", "thread")] == [0, 3]
