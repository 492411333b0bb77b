"""peercron exec on a real voter with three real workers."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from peercron.cli.jobs import host_output
from peercron.cli.root import cli
from peercron.errors import Unreachable
from tests.e2e.processes import wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected

ON_WEB = ("exec", "--workers", "web")


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with fleet_in(tmp_path_factory.mktemp("fleet")) as fleet:
        for worker in [
            fleet.spawn(name, "--tag", f"role={'db' if name == 'w3' else 'app'}") for name in ("w1", "w2", "w3")
        ]:
            wait_connected(worker)
        fleet.tokens = {
            scope: fleet.request("POST", "/v1/tokens", {"name": scope, "scopes": [scope]})["token"]
            for scope in ("jobs", "run")
        }
        yield fleet


@pytest.fixture(autouse=True)
def only_a_job_with_a_failed_host_stays(fleet):
    yield
    for job in fleet.request("GET", "/v1/jobs")["jobs"]:
        first = fleet.request("GET", (path := f"/v1/jobs/exec%2F{job['name']}") + "/runs")["runs"][-1]
        assert fleet.run(first["id"])["shard_summary"]["states"].keys() & {"failed", "timed_out"}
        fleet.request("DELETE", path)


def environment(fleet, scope="jobs"):
    node = fleet.cluster.nodes[0]
    return {"PEERCRON_ADDR": f"{node.host}:{node.http_port}", "PEERCRON_TOKEN": fleet.tokens[scope], "COLUMNS": "300"}


def peercron(fleet, *words, scope="jobs", stdin=None):
    return CliRunner().invoke(cli, words, env=environment(fleet, scope), input=stdin, catch_exceptions=False)


def test_each_line_says_its_host_and_the_run_stays_in_the_history_and_the_audit_log(fleet):
    result = peercron(fleet, *ON_WEB, "--window", "1", "printf", r"a\n\n\377")
    assert result.exit_code == 0, result.stderr
    assert result.stdout_bytes == b"".join(b"w%d: %s\n" % (n, line) for n in (1, 2, 3) for line in (b"a", b"", b"\xff"))
    assert result.stderr.endswith(" succeeded; hosts: 3 succeeded\n")
    run_id = result.stderr.split()[1]
    wait_for(lambda: run_id in peercron(fleet, "run", "list", "--since", "1h").stdout, "the history")
    run = fleet.run(run_id)
    assert run["params"] == {"command": r"printf 'a\n\n\377'"}
    assert peercron(fleet, "run", "logs", run_id).stdout_bytes == b"a\n\n\xff" * 3
    assert run["job"].startswith("exec/printf-a-n-n-377-")
    audit = [line for line in peercron(fleet, "events", "--kind", "audit").stdout.splitlines() if run["job"] in line]
    assert len(audit) == 3
    assert all("jobs" in line for line in audit)


def test_a_script_runs_on_the_members_or_on_the_hosts_that_match(fleet):
    script = "#!/bin/bash\r\necho $WORD${BASH_VERSION:+!}"
    assert peercron(fleet, "exec", "--env", "WORD=hi", "--script", "-", stdin=script).stdout == "n1: hi!\n"
    filters = ("--where", 'name == "w1" or name == "w2"', "--where", 'name != "w1"')
    (row,) = json.loads(peercron(fleet, *ON_WEB, *filters, "-o", "json", "--shell", "echo x; exit 3").stdout)
    assert (row["node"], row["state"], row["exit_code"], row["output"]) == ("w2", "failed", 3, "x\n")


@pytest.mark.parametrize(
    ("budget", "code", "hosts"),
    [((), 1, "w1 w2 w3"), (("--max-failures", "0"), 1, "w1 w2"), (("--max-failures", "34%"), 5, "w1 w2 w3")],
)
def test_the_failure_budget_stops_the_run_and_the_exit_code_tells_the_outcome(fleet, budget, code, hosts):
    result = peercron(fleet, *ON_WEB, "--window", "1", *budget, "--shell", "echo; [ $PEERCRON_NODE != w2 ]")
    assert (result.exit_code, result.stdout.replace(":", "").split()) == (code, hosts.split())
    assert "w2: failed: exit code 1" in result.stderr
    assert ("w3: skipped" in result.stderr) == ("w3" not in hosts)


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        (("--workers", "wep", "true"), 3, "no host can run the command"),
        (("--workers", "web", "--where", 'dc == "x"', "true"), 3, "w1, w2, w3: "),
        (("--where", "", "true"), 2, "must not be empty"),
        (("--workers", "", "true"), 2, "must not be empty"),
        (("--where", "dc =", "true"), 2, "where"),
        (("--max-failures", "", "true"), 2, "max_failures"),
        (("--shell", "true", "true"), 2, "exactly one"),
        ((), 2, "exactly one"),
        (("--timeout", "0.2", "sleep", "60"), 1, "n1: timed out after"),
        (("df -h",), 1, "use --shell"),
    ],
)
def test_a_command_that_cannot_succeed_says_why(fleet, words, code, message):
    result = peercron(fleet, "exec", *words)
    assert (result.exit_code, message in result.stderr) == (code, True), result.stderr


@pytest.mark.parametrize(
    ("line", "code", "hosts", "message"),
    [
        ("--workers web --workers dbb echo", 5, "w1 w2 w3", "group dbb: left out: it has no worker"),
        ('--workers web --where tag.rol!="db" echo', 2, "", "no host has tag.rol (did you mean tag.role?)"),
        ('--where not(tag.rol=="db") echo', 2, "", "no host has tag.rol"),
        ('--where tag.rol=="db" echo', 3, "", "no host has tag.rol"),
        ('--where tag.rol=="" echo', 0, "n1", "no host has tag.rol"),
        ('--workers web --where tag.role!="bd" echo', 0, "w1 w2 w3", 'no host has tag.role == "bd"'),
        ('--workers web --where tag.role!="db" echo', 0, "w1 w2", ""),
        ("echo --workers web", 2, "", "--workers stands after the command"),
        ("echo --workers=dbb,web", 2, "", "names a group"),
        ("echo --workers w1", 2, "", "names a group or a host"),
        ("echo --workers 4", 0, "n1", "note: --workers stands after the command"),
        ("echo --workers", 0, "n1", "note: --workers stands after the command"),
        ("--workers web echo --workers 4", 0, "w1 w2 w3", ""),
        ("--workers web echo --workers web", 0, "w1 w2 w3", ""),
        ("--workers web echo --timeout 5", 0, "w1 w2 w3", "note: --timeout stands after the command"),
        ("--workers web echo --window=1", 0, "w1 w2 w3", "note: --window stands after the command"),
        ("echo --max-failures 3", 0, "n1", "note: --max-failures stands after the command"),
        ("echo --where id>5", 0, "n1", "note: --where stands after the command"),
        ('echo --where name!="bob"', 0, "n1", "note: --where stands after the command"),
        ('echo --where dc!=""', 0, "n1", "note: --where stands after the command"),
        ('--workers web echo --where name=="w1"', 2, "", "--where stands after the command"),
        ('--workers web -- echo --where tag.role!="db"', 2, "", "--where stands after the command"),
        ("-- echo --workers web", 2, "", "names a group"),
        ("-- echo --workers 4", 0, "n1", "note: --workers stands after the command"),
        ("echo --user nobody", 0, "n1", "note: --user stands after the command"),
        ("--workers web -- echo --workers 4", 0, "w1 w2 w3", ""),
    ],
)
def test_a_likely_slip_gets_a_word(fleet, line, code, hosts, message):
    result = peercron(fleet, "exec", *line.split())
    assert (result.exit_code, sorted(each[:2] for each in result.stdout.splitlines())) == (code, hosts.split())
    assert message in result.stderr if message else "note" not in result.stderr


@pytest.mark.parametrize("budget", [(), ("--max-failures", "1")])
def test_the_failed_hosts_can_be_retried_and_are_no_problem_of_the_cluster(fleet, tmp_path, budget):
    line = f"echo $PEERCRON_NODE; [ $PEERCRON_NODE != w2 ] || [ -e {tmp_path}/mended ]"
    result = peercron(fleet, *ON_WEB, *budget, "--shell", line)
    run_id = result.stderr.partition("\nrun ")[2].split()[0]
    assert [peercron(fleet, *words.split()).exit_code for words in ("report", "alert list")] == [0, 0]
    assert "exec/" not in peercron(fleet, "doctor").stdout
    (tmp_path / "mended").touch()
    again = peercron(fleet, *(words := f"run retry {run_id} --failed --follow").split())
    assert (again.exit_code, again.stdout) == (0, "w2\n"), again.stderr
    assert result.stderr.endswith(f"peercron {words}\n")


def test_it_needs_the_scope_jobs(fleet):
    result = peercron(fleet, "exec", "true", scope="run")
    assert (result.exit_code, "jobs" in result.stderr) == (1, True)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupt_cancels_the_run(fleet, tmp_path, number):
    # A shell ignores SIGINT in the programs that it starts in the background, and so in their children.
    program = "import signal, peercron.cli.root as root; signal.signal(2, signal.default_int_handler); root.main()"
    words = (*ON_WEB, "--window", "1", "--shell", f"touch {tmp_path}/$PEERCRON_NODE; sleep 60")
    command = [sys.executable, "-c", program, *words]
    with subprocess.Popen(command, env=os.environ | environment(fleet), stderr=subprocess.PIPE, text=True) as process:
        wait_for((tmp_path / "w1").exists, "the first host")
        assert "exec" not in peercron(fleet, "job", "export").stdout
        (run,) = fleet.request("GET", "/v1/runs?state=running")["runs"]
        process.send_signal(number)
        assert "cancelled: " in process.communicate(timeout=30)[1]
    assert process.returncode == 130
    assert fleet.ended(run["id"])["state"] == "cancelled"
    assert [path.name for path in tmp_path.iterdir()] == ["w1"]


def test_after_a_lost_connection_the_run_goes_on(fleet, monkeypatch):
    def cut_off(read):
        raise Unreachable("no node answers")

    monkeypatch.setattr(host_output, "_patiently", cut_off)
    result = peercron(fleet, *ON_WEB, "true")
    words = result.stderr.splitlines()[0].split()
    assert (result.exit_code, words[2:4]) == (4, ["goes", "on,"])
    assert fleet.ended(words[1])["state"] == "succeeded"
    assert peercron(fleet, *words[-3:]).exit_code == 0


def test_a_closed_pipe_leaves_no_job_if_the_run_has_ended(fleet, tmp_path):
    line = f"[ $PEERCRON_NODE = w1 ] && exec seq 50000; until [ -e {tmp_path}/go ]; do sleep 0.05; done"
    command, env = [sys.executable, "-m", "peercron", *ON_WEB, "--shell", line], os.environ | environment(fleet)
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout.readline().startswith(b"w1: ")
        (run,) = fleet.request("GET", "/v1/runs?state=running")["runs"]
        (tmp_path / "go").touch()
        fleet.ended(run["id"])
        process.stdout.close()
        assert process.stderr.read() == b""


def test_a_host_that_is_left_out_is_named(fleet):
    fleet.request("POST", "/v1/workers/w3:drain", {})
    result = peercron(fleet, *ON_WEB, "true")
    fleet.request("POST", "/v1/workers/w3:undrain", {})
    assert (result.exit_code, "w3: left out: " in result.stderr) == (5, True)


def test_a_script_has_its_name_on_a_worker_and_its_files_stay(fleet, tmp_path):
    (script := tmp_path / "dump.sh").write_text('basename "$0" > "$(dirname "$0")/name"; dirname "$0"\n')
    once = peercron(fleet, *ON_WEB, "--where", 'name == "w1"', "--script", str(script))
    (folder,) = [Path(word) for word in once.stdout.split() if "/peercron-run-" in word]
    assert (folder / "name").read_text() == "dump.sh\n"
    shutil.rmtree(folder.parent)


@pytest.mark.parametrize("place", [(), ("--workers", "web")], ids=["member", "worker"])
def test_list_and_explain_name_what_a_run_waits_for(fleet, tmp_path, place):
    os.mkfifo(go := tmp_path / "go")
    peercron(fleet, "job", "add", "late", *place, "--shell", f"cat {go} &")
    try:
        peercron(fleet, "job", "run", "late")
        wait_for(lambda: "waits for cat" in peercron(fleet, "job", "list").stdout, "the list to name the process")
        explained = " ".join(peercron(fleet, "job", "explain", "late").stdout.split())
        assert "its command has exited, and it waits for cat" in explained
        go.write_text("")
        last = wait_for(lambda: fleet.request("GET", "/v1/jobs/late")["last"], "the end of the run")
        assert (last["outcome"], last["reason"]) == ("succeeded", "")
    finally:
        fleet.request("DELETE", "/v1/jobs/late")
