"""`logs grep` on two real voters and a real worker finds a text, or says what it has not searched."""

from contextlib import contextmanager

import pytest
from click.testing import CliRunner

from peercron.cli.root import cli
from peercron.core.limits import RUNS_KEPT_PER_JOB
from tests.e2e.processes import wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected

PARTS = {"mode": "parallel", "shards": 33}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with fleet_in(tmp_path_factory.mktemp("fleet"), 2, "--profile", "wan") as fleet:
        wait_connected(fleet.spawn("one"))
        yield fleet


def answers(fleet, text, job):
    """Return the exit codes and the outputs of a search at the voter of the worker, and at the other one."""
    token, results = fleet._headers["Authorization"].split()[1], set()
    for node in fleet.cluster.nodes:
        env = {"PEERCRON_ADDR": f"{node.host}:{node.http_port}", "PEERCRON_TOKEN": token, "COLUMNS": "300"}
        result = CliRunner().invoke(cli, ["logs", "grep", text, "--job", job], env=env, catch_exceptions=False)
        results.add((result.exit_code, result.output))
    return results


def grep(fleet, text, job):
    """Return the exit code and the output, which must be the same at both voters."""
    results = answers(fleet, text, job)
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


def test_an_older_output_without_a_copy_is_fetched_from_its_worker(fleet, tmp_path):
    name = run(fleet, "older", shell=f"! mkdir {tmp_path}/once 2>/dev/null || echo needle").replace("/", "%2F")
    for _ in range(RUNS_KEPT_PER_JOB + 2):
        fleet.ended(fleet.start_run("older"))
    copies = f"*/output-copies/*{name}.log.gz"
    wait_for(lambda: len(list(fleet.folder.glob(copies))) == 2, "the copies", 60)
    for file in fleet.folder.glob(copies):
        file.unlink()
    assert [grep(fleet, text, "older")[0] for text in ("needle", "thread")] == [0, 3]
    for file in fleet.folder.glob(f"one/output/*{name}.log*"):
        file.unlink()
    assert grep(fleet, "needle", "older")[0] == 5


@pytest.mark.parametrize(("tail", "code"), [("needle", 5), ("", 3)])
def test_an_older_run_of_an_application_is_named_if_it_had_output(fleet, tail, code):
    def post(verb, body):
        return fleet.request("POST", f"/v1/application-jobs:{verb}", body)

    session = {"scheduler": fleet.request("POST", "/v1/schedulers", {"label": "web-1:7"})["scheduler"]}
    post("declare", (job := {"job": f"app{code}"}) | {"function": "a:b", "schedule": "date", "next_ms": 1})
    for n in range(1, RUNS_KEPT_PER_JOB + 3):
        claimed = post("claim", job | session | {"due_ms": n, "slot_ms": n, "next_ms": n + 1})
        post("finish", session | {"run": claimed["run"], "outcome": "succeeded", "output_tail": tail * (n == 1)})
    assert grep(fleet, "needle", job["job"])[0] == code


@contextmanager
def no_file_can_be_created(fleet):
    folders = list(fleet.folder.glob("*/output"))
    for folder in folders:
        folder.rename(folder.with_name("aside"))
        folder.touch()
    try:
        yield
    finally:
        for folder in folders:
            folder.unlink()
            folder.with_name("aside").rename(folder)


@pytest.mark.parametrize("workers", [[], ["web"]])
def test_parts_whose_files_could_not_be_created_are_named(fleet, workers):
    with no_file_can_be_created(fleet):
        run(fleet, name := f"unwritten{len(workers)}", shell="echo needle", workers=workers, **PARTS)
    code, output = grep(fleet, "needle", name)
    assert (code, "could not write" in output) == (5, True), output


@pytest.mark.parametrize("workers", [[], ["web"]])
def test_a_live_run_without_a_file_is_named_unless_it_is_silent(fleet, tmp_path, workers):
    shell = f"cd {tmp_path}; touch up; until [ -e go ]; do sleep .1; done; seq 400000; touch out"
    fleet.add_job(name := f"blocked{len(workers)}", shell=f"{shell}; while sleep .1; do echo; done", workers=workers)
    run_id = fleet.start_run(name).replace("/", "%2F")
    wait_for((tmp_path / "up").exists, "the start")
    assert grep(fleet, "4711", name)[0] == 3
    with no_file_can_be_created(fleet):
        (tmp_path / "go").touch()
        wait_for((tmp_path / "out").exists, "the output")
        assert grep(fleet, "4711", name)[0] == 5
    wait_for(lambda: list(fleet.folder.glob(f"*/output/*{run_id}.log.times")), "the mark")

    def has_caught_up():
        """Within a second, the file gets what waits in memory. No search is complete before that, or afterwards."""
        is_found = all(code == 0 for code, _ in answers(fleet, "4711", name))
        assert {code for code, _ in answers(fleet, "absent", name)} == {5}
        return is_found

    wait_for(has_caught_up, "the bytes from memory")
    fleet.request("POST", f"/v1/runs/{run_id}:cancel", {})


@pytest.mark.parametrize("workers", [[], ["web"]])
def test_a_live_run_that_has_lost_its_rest_is_named_when_the_disk_works_again(fleet, tmp_path, workers):
    shell = f"cd {tmp_path}; echo up; until [ -e go ]; do sleep .1; done; seq 400000; touch out; sleep 600"
    fleet.add_job(name := f"recovered{len(workers)}", shell=shell, workers=workers)
    run_id = fleet.start_run(name).replace("/", "%2F")
    wait_for(lambda: fleet.request("GET", f"/v1/runs/{run_id}/log/lines")["lines"], "the line")
    assert grep(fleet, "399999", name)[0] == 3
    with no_file_can_be_created(fleet):
        (tmp_path / "go").touch()
        wait_for((tmp_path / "out").exists, "the output")
    code, output = grep(fleet, "399999", name)
    fleet.request("POST", f"/v1/runs/{run_id}:cancel", {})
    assert (code, "could not write" in output) == (5, True), output


@pytest.mark.parametrize("workers", [[], ["web"]])
def test_a_part_whose_file_was_deleted_is_told_from_the_silent_ones(fleet, workers):
    name, shell = f"deleted{len(workers)}", "[ $PEERCRON_SHARD_INDEX != 7 ] || echo needle"
    run_id = run(fleet, name, shell=shell, workers=workers, **PARTS).replace("/", "%2F")
    assert grep(fleet, "thread", name)[0] == 3
    for file in fleet.folder.glob(f"*/output*/*{run_id}%23*"):
        file.unlink()
    code, output = grep(fleet, "needle", name)
    assert (code, output.count("not searched: run")) == (5, 1), output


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


def test_a_silent_attempt_that_ends_with_the_stop_of_its_host_is_no_gap(fleet):
    wait_connected(worker := fleet.spawn("three"))
    mark = fleet.folder / "started"
    fleet.add_job("stopped", shell=f"touch {mark}; sleep 600", nodes=["three"], guarantee="at_most_once")
    run_id = fleet.start_run("stopped")
    wait_for(mark.exists, "the start")
    worker.stop()
    assert fleet.ended(run_id)["state"] == "lost"
    assert grep(fleet, "thread", "stopped") == (3, "no output has this text\n")


@pytest.mark.timeout(180)
def test_silent_runs_skipped_slots_restarts_and_a_new_node_leave_no_gap(tmp_path):
    with fleet_in(tmp_path, 2, "--profile", "wan") as fleet:
        for name, keys in {"silent": {"shell": "true"}, "loud": {"shell": "echo needle"}}.items():
            run(fleet, name, workers=[], **keys, **PARTS)
            fleet.add_job(name, workers=[], **keys)
            for _ in range(RUNS_KEPT_PER_JOB + 2):
                fleet.ended(fleet.start_run(name))
        fleet.add_job("slow", shell="sleep 1.5", every="1s", overlap="forbid", workers=[])
        wait_for(lambda: "skipped" in str(fleet.request("GET", "/v1/history?job=slow")), "a skipped slot")
        (added := fleet.cluster.add_node()).spawn()
        added.wait_ready()
        for node in fleet.cluster.nodes:
            node.stop()
            node.spawn()
            node.wait_ready()
        assert grep(fleet, "thread", "*") == (3, "no output has this text\n")
