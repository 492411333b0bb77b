"""An imported crontab on real nodes: its lines stay together, start on time or not at all, and may have guards."""

import json
import os
import shlex
import subprocess
from datetime import UTC, datetime, timedelta

from tests.e2e.fake_time import FakeTime
from tests.e2e.processes import PEERCRON, Cluster, cluster_in, running, wait_for

NEVER = "0 0 29 2 *"


def peercron(cluster, *words, code=0):
    node = cluster.alive_nodes[0]
    environ = {name: value for name, value in os.environ.items() if not name.startswith("PEERCRON_")}
    command = [*PEERCRON, "--addr", f"http://{node.host}:{node.http_port}", *words]
    done = subprocess.run(command, capture_output=True, text=True, env=environ, timeout=120, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def imported(cluster, *lines, host="n2"):
    """Import the lines of this old host, and return the names of their jobs."""
    (file := cluster.folder / "crontab").write_text("".join(f"{line}\n" for line in lines))
    how = (str(file), "--of-user", "--host", host, "--tz", "UTC")
    rows = json.loads(peercron(cluster, "crontab", "check", *how, "-o", "json"))
    peercron(cluster, "crontab", "import", *how, "--apply")
    return [row["job"] for row in rows if row["job"]]


def start(cluster, name):
    return cluster.request("POST", f"/v1/jobs/{name}:run", {})["id"]


def ended(cluster, name, run_id):
    found = wait_for(lambda: [each for each in cluster.ledger(name) if each["run"] == run_id], f"the end of {name}", 90)
    return found[0]


def test_lines_with_one_flock_never_run_at_once_and_move_together(tmp_path):
    # Each node has a lock file of its own, as each host has.
    held, starts = tmp_path / "held", tmp_path / "starts"
    work = f"sh -c 'echo $PEERCRON_NODE >> {starts}; while [ -e {held} ]; do sleep 0.1; done'"
    lines = [f"{NEVER} flock -n {tmp_path}/lock-$PEERCRON_NODE {work} {each}" for each in ("--new", "--all")]
    with cluster_in(tmp_path, flags=("--lost-after-max", "5s")) as cluster:
        new, every = imported(cluster, *lines)
        held.touch()
        first = start(cluster, every)
        wait_for(starts.exists, "the first command")
        others = [start(cluster, new) for _ in range(2)]
        wait_for(lambda: len(cluster.ledger(new)) + len(starts.read_text().split()) == 3, "the other two runs")
        assert starts.read_text().split() == ["n2"]
        assert [ended(cluster, new, each)["outcome"] for each in others] == ["skipped"] * 2
        held.unlink()
        assert ended(cluster, every, first)["outcome"] == "succeeded"

        cluster["n2"].kill()
        for name in (new, every, new):
            assert ended(cluster, name, start(cluster, name))["outcome"] == "succeeded"
        assert starts.read_text().split()[1:] in (["n1"] * 3, ["n3"] * 3)


def test_after_an_outage_a_dump_and_its_upload_are_problems_with_their_repairs(tmp_path):
    clock, cluster, work = FakeTime(tmp_path), Cluster(tmp_path, size=1), tmp_path / "work"
    (node,) = cluster.nodes
    node.command = [*clock.prefix, *node.command]
    slots = {name: datetime.now(UTC) + timedelta(hours=n) for n, name in enumerate(("dump", "upload"), 1)}
    with running(cluster):
        names = imported(cluster, *(f"{at:%M %H} * * * echo {name} >> {work}" for name, at in slots.items()), host="n1")
        node.stop()
        clock.set("+3h")
        cluster.start()
        wait_for(lambda: all(map(cluster.ledger, names)), "the decision about both slots")
        assert not work.exists()
        (problem,) = cluster.request("GET", "/v1/problems")["problems"]
        repairs = {each["key"]: each["repair"]["command"] for each in problem["jobs"]}
        for name in names:
            peercron(cluster, *shlex.split(repairs[f"default/{name}"])[1:])
            wait_for(lambda name=name: len(cluster.ledger(name)) == 2, "the repair")
        assert work.read_text().split() == ["dump", "upload"]
        assert cluster.request("GET", "/v1/problems")["problems"] == []


def test_a_guard_that_says_not_now_is_no_failure_but_the_command_behind_it_may_fail(tmp_path):
    lines = [f'{NEVER} [ "$(date +\\%u)" {sign} 0 ] && {work}' for sign in ("=", "!=") for work in ("true", "false")]
    with cluster_in(tmp_path, size=1) as cluster:
        names = imported(cluster, *lines, "SHELL=/bin/bash", f"{NEVER} [[ -e {tmp_path}/absent ]] && false")
        outcomes = [ended(cluster, name, start(cluster, name))["outcome"] for name in names]
        assert outcomes == ["skipped", "skipped", "succeeded", "failed", "skipped"]
        problems = cluster.request("GET", "/v1/problems")["problems"]
        assert [each["subject"] for each in problems] == [f"default/{names[3]}"]
