"""A secret that jobs of each kind print is in no file of any node, no snapshot, no view and no message."""

import json
import os
import re
import shlex
import subprocess
import sys
import threading
from email import message_from_bytes
from email.policy import default
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from aiosmtpd.controller import Controller

from benchmarks.support.cluster import free_peers
from tests.e2e import secret_printers
from tests.e2e.processes import PEERCRON, cluster_in, wait_for
from tests.e2e.test_alerts import with_uncompressed
from tests.reserved_ports import free_ports

pytestmark = pytest.mark.timeout(300)

LINE = "Zq7xKv9w'Jm3pRt5y/\"Hn8cWd2f"
SECRET = f"{LINE}\nLb6gYs4u&Te1kPa0o"
#: Each form of the secret contains one of these.
TRACES = (*re.findall(r"\w{8}", SECRET), *(form[:16] for form in secret_printers.forms(SECRET)[-2:]))
PRINT = [sys.executable, secret_printers.__file__, "print"]
VIEWS = (
    "status",
    "report",
    "doctor",
    "events",
    "health",
    "alert list",
    "job list",
    "job export",
    "run list",
    "logs grep e",
)


class Outside:
    """A web server that echoes the header X-Key and takes alerts, and a mail server."""

    def __init__(self):
        self.alerts, self.mails, self.keys = [], [], []
        outside = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                outside.alerts.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
                self.answer(200, "OK", "")

            def do_GET(self):
                outside.keys.append(key := self.headers["X-Key"])
                self.answer(401, f"bad {key}", "\n".join([*secret_printers.forms(key), self.path, str(self.headers)]))

            def answer(self, status, reason, body):
                self.send_response(status, reason)
                self.end_headers()
                self.wfile.write(body.encode())

            def log_message(self, *_):
                pass

        self.web = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.web.server_port}"
        self.smtp = Controller(self, hostname="127.0.0.1", port=free_ports(1)[0])

    async def handle_DATA(self, server, session, envelope):  # noqa: N802
        mail = message_from_bytes(envelope.original_content, policy=default)
        self.mails.append(f"{mail['Subject']}\n{mail.get_body().get_content()}")
        return "250 queued"


@pytest.fixture
def outside():
    made = Outside()
    threading.Thread(target=made.web.serve_forever, daemon=True).start()
    made.smtp.start()
    yield made
    made.smtp.stop()
    made.web.shutdown()
    made.web.server_close()


def cli(port, *arguments):
    done = subprocess.run([*PEERCRON, *arguments, "--addr", f"127.0.0.1:{port}"], capture_output=True, check=False)
    assert done.returncode != 2, done.stderr
    return (done.stdout + done.stderr).decode()


def files_in(folder):
    found = {}
    for path in folder.rglob("*"):
        try:
            found[str(path)] = with_uncompressed(path.read_bytes()).decode("latin-1") if path.is_file() else ""
        except FileNotFoundError:  # a node has just removed it
            continue
    return found


def leaks(texts):
    return {place: found for place, text in texts.items() if (found := [each for each in TRACES if each in text])}


def jobs_of_each_kind(folder, url):
    (folder / "secret").write_text(f"{SECRET}\n")
    (folder / "line").write_text(LINE)
    (folder / "url").write_text(f"{url}/hook/{TRACES[0]}{TRACES[1]}")
    (folder / ".env").write_text(f"SECRET={json.dumps(SECRET)}\n")
    env = {"env": {"SECRET": {"file": str(folder / "secret")}}}
    script = f'set -x; env; export -p; echo $SECRET; echo "$SECRET" | base64; {shlex.join(PRINT)} "$SECRET"'
    wait = f'echo "$SECRET"; touch {folder}/begun; until [ -e {folder}/go ]; do sleep 0.1; done; {script}'
    http = {"url": {"file": str(folder / "url")}, "headers": {"X-Key": {"file": str(folder / "line")}}}
    check = {"name": "db", "service": {"command": ["sh", "-c", f"cat {folder}/secret; false"]}, "fall": 1}
    return {
        "command": {"command": PRINT, "mailto": "ops@example.org"} | env,
        "shell": {"shell": script} | env,
        "bash": {"command": ["bash", "-c", script]} | env,
        "dotenv": {"command": PRINT, "env_file": str(folder / ".env"), "memory_max": "1GiB"},
        "class": {"class": "tests.e2e.secret_printers:InWorker"} | env,
        "http": {"http": http | {"send_token": True}},
        "adopted": {"shell": wait, "nodes": ["n2"], "lost_after": "2m"} | env,
        "checked": {"shell": "true", "checks": [check]} | env,
    }


def test_a_printed_secret_is_nowhere(tmp_path, outside):
    jobs = jobs_of_each_kind(tmp_path, outside.url)
    failing = [name for name in jobs if name != "checked"]
    (tmp_path / "nodes").mkdir()
    flags = ("--smtp", f"127.0.0.1:{outside.smtp.port}", "--import", "tests.e2e.job_classes")
    with cluster_in(tmp_path / "nodes", flags=flags) as cluster:
        port = cluster["n1"].http_port
        cluster.request("PUT", "/v1/channels/mail", {"kind": "mail", "target": "ops@example.org"})
        cluster.request("PUT", "/v1/channels/hook", {"kind": "webhook", "target": f"{outside.url}/alerts"})
        for name, job in jobs.items():
            cluster.add_job(job | {"name": name, "notify": {"to": ["mail", "hook"]}})
        cluster.request("POST", "/v1/jobs/adopted:run", {})
        wait_for((tmp_path / "begun").exists, "the run that is to be adopted")
        wait_for(lambda: '"lost_after_ms": 120000' in json.dumps(cluster.runs("adopted")), "its extension")
        texts = {"while it runs": cli(port, "job", "logs", "adopted")} | files_in(tmp_path / "nodes")
        assert "***" in texts["while it runs"]
        assert not leaks(texts)
        cluster["n2"].kill()
        cluster["n2"].spawn()
        cluster.wait_ready()
        (tmp_path / "go").touch()
        for name in set(failing) - {"adopted"}:
            texts[f"followed {name}"] = cli(port, "job", "run", name, "--follow")
            assert "***" in texts[f"followed {name}"], name
        for messages in (outside.alerts, outside.mails):
            wait_for(lambda found=messages: all(f"job {name} failed" in str(found) for name in failing), "alerts", 150)
        wait_for(lambda: any(mail.startswith("Cron <") for mail in outside.mails), "the mailed output", 90)
        assert [len(run["attempts"]) for run in cluster.runs("adopted")] == [1]
        assert outside.keys == [LINE]

        texts |= {view: cli(port, *view.split(), "-o", "json") for view in VIEWS}
        assert "exit code 1: ***" in texts["health"]
        for name in failing:
            texts[f"runs of {name}"] = json.dumps([cluster.runs(name), cluster.ledger(name)])
            texts[f"log of {name}"] = cli(port, "job", "logs", name)
            assert texts[f"log of {name}"].count("***") >= 8, name
        cli(port, "snapshot", "save", str(tmp_path / "nodes" / "saved"))
        assert (tmp_path / "nodes" / "saved").exists()
        texts |= {"alerts": str(outside.alerts), "mails": str(outside.mails)}
        assert not leaks(texts | files_in(tmp_path / "nodes"))
    assert not leaks(files_in(tmp_path / "nodes"))
    for name in failing:
        signature = re.search(r"pcr_run_([0-9a-f]{40})", texts[f"log of {name}"])[1]
        assert signature not in texts["alerts"] + texts["mails"], name
    assert "pcr_run_***" in texts["alerts"]


def test_a_secret_that_an_in_process_job_prints_is_nowhere(tmp_path):
    (peer,) = free_peers(1)
    port = int(peer.rpartition(":")[2]) + 1_000
    command = [sys.executable, "-m", secret_printers.__name__, peer, str(tmp_path)]
    with subprocess.Popen(command, env=os.environ | {"APPLICATION_SECRET": SECRET}) as application:
        try:
            wait_for(lambda: "inside" in cli(port, "job", "list"), "the job", 45)
            texts = {"followed": cli(port, "job", "run", "inside", "--follow")}
            texts |= {view: cli(port, *view.split(), "-o", "json") for view in ("run list", "report", "events")}
        finally:
            application.terminate()
    assert texts["followed"].count("***") >= 10
    assert "ValueError: none cannot use ***" in texts["run list"]
    assert not leaks(texts | files_in(tmp_path))
