"""Commands, Python jobs and HTTP jobs get one element each, and `report` repairs only the parts that have failed."""

from __future__ import annotations

import json
import re
import shlex
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest
from click.testing import CliRunner

from peercron.cli.root import cli
from tests.e2e.processes import wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected

FILES = ["bad one", "$(echo x); 'é' <b>", *[f"{n}.csv" for n in range(17)], "bad two"]
#: All results together come close to the limit of a flow, and exceed that of one variable.
PADDING = "x" * 12_800
EACH = {"after": ["list"], "for_each": {"step": "list", "result": "files", "param": "file"}}
CONVERT = """
case "$PEERCRON_PARAM_FILE" in bad*) test -e mended || { echo "error: no header"; exit 1; };; esac
echo "$PEERCRON_PARAM_FILE" >> done
printf 'file=%s\\npadding=%s' "$PEERCRON_PARAM_FILE" "$(cat padding)" > $PEERCRON_RESULT
"""


class Recorder(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.files.append(self.headers["Peercron-Param-File"].encode("latin-1").decode())
        self.send_response(204)
        self.end_headers()


@pytest.fixture
def server():
    with HTTPServer(("127.0.0.1", 0), Recorder) as server:
        server.files = []
        Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def jobs(folder, port):
    (folder / "list").write_text(json.dumps({"files": FILES}))
    (folder / "padding").write_text(PADDING)
    each = EACH | {"concurrency": {"per_job": 3}}
    return {
        "list": {"shell": f"cat {folder}/list > $PEERCRON_RESULT", "params": {"file": "of the flow"}},
        "convert": EACH | {"shell": f"cd {folder}{CONVERT}"},
        "measure": each | {"class": "tests.e2e.part_jobs:measure"},
        "call": each | {"http": {"url": f"http://127.0.0.1:{port}/", "method": "POST"}},
        "publish": {"after": ["convert"], "shell": f"cp $PEERCRON_RESULTS {folder}/got"},
        "gather": {"after": ["convert", "measure"], "class": "tests.e2e.part_jobs:gather"},
    }


@pytest.mark.parametrize("where", [{}, {"workers": ["web"]}], ids=["member", "worker"])
def test_after_the_repair_each_element_has_succeeded_once_and_the_next_steps_have_all_results(tmp_path, server, where):
    with fleet_in(tmp_path) as fleet:
        if where:
            wait_connected(fleet.spawn("w1"))
        token = fleet.request("POST", "/v1/tokens", {"name": "operator", "scopes": ["admin"]})["token"]
        env = {"PEERCRON_ADDR": f"127.0.0.1:{fleet.cluster.nodes[0].http_port}", "PEERCRON_TOKEN": token}

        def peercron(*words):
            return CliRunner().invoke(cli, words, env=env, catch_exceptions=False).output

        def steps():
            flow = fleet.request("GET", f"/v1/flows/{flow_id}")
            return flow["finished_at"] and {step["job"].removeprefix("default/"): step for step in flow["steps"]}

        for name, keys in jobs(tmp_path, server.server_port).items():
            fleet.request("PUT", f"/v1/jobs/{name}", {"name": name} | keys | where)
        flow_id = fleet.start_run("list")
        run_id = wait_for(steps, "the failure")["convert"]["run"]
        assert "'bad one', 'bad two' on " in peercron("run", "show", run_id)
        assert re.search(r"element +'bad two'", peercron("run", "show", f"{run_id}#19"))
        assert re.search(r"#19 +'bad two' +\w+ +failed", peercron("run", "shards", run_id))
        assert f"--- {run_id}#0  'bad one'  " in peercron("run", "logs", run_id)
        assert "'bad " in peercron("flow", "show", "list")

        (tmp_path / "mended").touch()
        peercron(*shlex.split(wait_for(lambda: re.search(r"peercron (\w+ retry .*)", peercron("report")), "advice")[1]))
        assert wait_for(steps, "the repair")["gather"]["result"] == {"convert": FILES, "measure": FILES}
    assert sorted((tmp_path / "done").read_text().splitlines()) == sorted(server.files) == sorted(FILES)
    parts = json.loads((tmp_path / "got").read_text())["convert"]["parts"]
    assert parts == [{"file": file, "padding": PADDING} for file in FILES]


@pytest.mark.parametrize("where", [{}, {"workers": ["web"]}], ids=["member", "worker"])
def test_a_python_part_gets_and_leaves_json_values(tmp_path, where):
    listing = {"shell": """echo '{"files": [1, "1", null, ["é"]]}' > $PEERCRON_RESULT"""}
    double = EACH | {"class": "tests.e2e.part_jobs:double", "retry": {"max": 1, "base": "100ms"}}
    with fleet_in(tmp_path) as fleet:
        if where:
            wait_connected(fleet.spawn("w1"))
        for name, keys in {"list": listing, "double": double}.items():
            fleet.request("PUT", f"/v1/jobs/{name}", {"name": name} | keys | where)
        path = f"/v1/flows/{fleet.start_run('list')}"
        wait_for(lambda: fleet.request("GET", path)["finished_at"], "the flow")
        assert fleet.request("GET", path)["steps"][1]["result"] == {"parts": [2, "11", None, ["é", "é"]]}
