"""A voter without --smtp and --beat leads: the others send for it, and `doctor` names the difference."""

from __future__ import annotations

import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from tests.e2e.processes import PEERCRON, cluster_in, wait_for
from tests.e2e.test_alerts import mailbox

__all__ = ["mailbox"]


@pytest.fixture
def beats():
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            server.paths.append(self.path)
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.paths = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.exhaustive
def test_mails_and_the_beat_go_on_under_a_leader_that_lacks_their_settings(tmp_path, mailbox, beats):
    (tmp_path / "secret").write_text("s" * 32)
    flags = ("--secret-file", str(tmp_path / "secret"))
    means = ("--smtp", mailbox.address, "--beat", f"http://127.0.0.1:{beats.server_port}/hush")
    with cluster_in(tmp_path, size=2, flags=flags, own_flags={0: means, 1: (*means, "--role", "witness")}) as cluster:
        new = cluster.add_node()
        new.spawn()
        new.wait_ready()
        wait_for(lambda: beats.paths, "the first beat")
        cluster.request("PUT", "/v1/channels/ops", {"kind": "mail", "target": "ops@example.org"})
        cluster.add_job({"name": "backup", "schedule": "0 0 1 1 *", "shell": "false", "notify": {"to": ["ops"]}})
        cluster.request("POST", "/v1/jobs/backup:run", {})
        wait_for(lambda: new.status().get("voters") == 3, "the new voter")
        cluster.request("POST", "/v1/leader:transfer", {"to": new.name})
        wait_for(lambda: len(beats.paths) >= 2, "a beat under the new leader", 20)
        wait_for(lambda: mailbox.mails, "the mail", 60)
        assert [mail["Subject"] for mail in mailbox.mails] == ["[peercron] job backup failed"]
        assert cluster.leader() is new

        command = [*PEERCRON, "doctor", "-o", "json", "--addr", f"127.0.0.1:{new.http_port}"]
        printed = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        advice = [each["advice"] for each in json.loads(printed)["findings"] if each["check"] == "settings_differ"]
        assert advice == ["start n3 with the --smtp of n1", "start n3 with the --beat of n1"]
        assert "hush" not in printed
