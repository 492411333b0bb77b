"""Real nodes report each problem, even if leaders are killed. Without a leader, one node reports the outage."""

from __future__ import annotations

import asyncio
import json
import re
import subprocess
import threading
import time
import zlib
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from email import message_from_bytes
from email.policy import default
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import SMTP, Envelope, Session

from tests.e2e.processes import PEERCRON, cluster_in, wait_for
from tests.reserved_ports import free_ports

ANSWER_S = 2.0
#: This many leaders are killed while they report problems, and as many while they report the ends of problems.
KILLS = 2
SECRET = "T024BE7LH-B024BE7LR-XXXXXXXXXXXX"


class Web:
    """The HTTP server that jobs and webhooks call. Jobs fail while `works` is False."""

    def __init__(self) -> None:
        self.works, self.messages = False, list[dict[str, Any]]()
        web = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
                is_alert = self.path == "/alerts"
                if is_alert:
                    web.messages.append(json.loads(body))
                    time.sleep(ANSWER_S)  # so that the leader can be killed before it records that the message was sent
                self.send_response(200 if is_alert or web.works else 500)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.url = f"http://127.0.0.1:{self.server.server_port}"


class Mailbox:
    """A mail server that keeps all mails."""

    def __init__(self) -> None:
        self.mails = list[Any]()
        (port,) = free_ports(1)
        self.address = f"127.0.0.1:{port}"
        self.controller = Controller(self, hostname="127.0.0.1", port=port)

    async def handle_DATA(self, server: SMTP, session: Session, envelope: Envelope) -> str:  # noqa: N802
        self.mails.append(message_from_bytes(envelope.original_content or b"", policy=default))
        await asyncio.sleep(ANSWER_S)
        return "250 queued"


@pytest.fixture
def web() -> Iterator[Web]:
    found = Web()
    yield found
    found.server.shutdown()
    found.server.server_close()


@pytest.fixture
def mailbox() -> Iterator[Mailbox]:
    found = Mailbox()
    found.controller.start()
    yield found
    found.controller.stop()


def without_repairs(text: str) -> list[str]:
    """Return the lines that a repeated message must keep. It must not advise a repair that has been done meanwhile."""
    return [line for line in text.splitlines() if not line.lstrip().startswith("repair: ")]


def named(texts: list[str], what: str) -> set[str]:
    """Return the names of the jobs in lines like "job j7 failed", where `what` is "failed"."""
    return {name for text in texts for name in re.findall(rf"^job (j\d+) {what}", text, re.MULTILINE)}


def with_uncompressed(data: bytes) -> bytes:
    """Return the data, followed by the content of each part that is compressed with zlib."""
    found = [data]
    for start in re.finditer(rb"\x78[\x01\x5e\x9c\xda]", data):
        with suppress(zlib.error):
            found.append(zlib.decompressobj().decompress(data[start.start() :]))
    return b"".join(found)


@pytest.mark.timeout(1_500)
@pytest.mark.long
@pytest.mark.parametrize("count", [300, pytest.param(1_000, marks=pytest.mark.exhaustive)])
def test_each_of_many_problems_is_reported_while_leaders_are_killed(
    tmp_path: Path, web: Web, mailbox: Mailbox, count: int
) -> None:
    (tmp_path / "slack-url").write_text(f"{web.url.replace('http', 'https')}/services/{SECRET}")
    (tmp_path / "nodes").mkdir()
    with cluster_in(tmp_path / "nodes", flags=("--smtp", mailbox.address)) as cluster:
        cluster.start()
        cluster.request("PUT", "/v1/channels/mail", {"kind": "mail", "target": "ops@example.org"})
        cluster.request("PUT", "/v1/channels/hook", {"kind": "webhook", "target": f"{web.url}/alerts"})
        cluster.request("PUT", "/v1/channels/chat", {"kind": "slack", "file": str(tmp_path / "slack-url")})
        job = {"schedule": "0 0 1 1 *", "notify": {"to": ["mail", "hook", "chat"]}}
        jobs = [job | {"name": f"j{n}", "http": {"url": f"{web.url}/job", "method": "POST"}} for n in range(count)]
        for start in range(0, count, 100):
            cluster.request("POST", "/v1/apply?keep=1", {"jobs": jobs[start : start + 100]})
        kills, seen = 0, 0
        last = set[str]()

        def kill_leader() -> None:
            nonlocal kills, seen
            leader = cluster.leader()
            leader.kill()
            last.update(
                [mail["Message-ID"] for mail in mailbox.mails[-1:]] + [each["id"] for each in web.messages[-1:]]
            )
            leader.spawn()
            kills, seen = kills + 1, len(web.messages)

        for works, what in ((False, "failed"), (True, "is well again")):
            web.works, phase_kills = works, 0
            for n in range(count):
                if n % 400 == 200:
                    kill_leader()  # while the cluster still finds out which jobs fail, or are well again
                cluster.request("POST", f"/v1/jobs/j{n}:run", {})

            def all_reported(what: str = what) -> bool:
                nonlocal phase_kills
                if len(web.messages) > seen and phase_kills < KILLS:
                    phase_kills += 1
                    kill_leader()  # while it sends a message
                mails = [mail.get_content() for mail in mailbox.mails]
                return len(named(mails, what)) == count == len(named([each["text"] for each in web.messages], what))

            wait_for(all_reported, f"messages that each job {what}", 600.0)
        mails = {mail["Message-ID"]: mail.get_content() for mail in mailbox.mails}
        hooks = {each["id"]: each["text"] for each in web.messages}
        sent = Counter([mail["Message-ID"] for mail in mailbox.mails] + [each["id"] for each in web.messages])
        for mail in mailbox.mails:
            assert without_repairs(mail.get_content()) == without_repairs(mails[mail["Message-ID"]])
        for each in web.messages:
            assert without_repairs(each["text"]) == without_repairs(hooks[each["id"]])
        repeated = {id_ for id_, times in sent.items() if times > 1}
        print(f"{sent.total()} messages, {sent.total() - len(sent)} of them repeated; {kills} leaders killed")
        assert repeated, "no leader was killed while it waited for an answer"
        assert repeated <= last, "a message was repeated, although its leader had recorded that it was sent"
        cluster.wait_ready()  # the last leader may have been killed a moment ago, and the snapshot asks a fixed node
        answer = cluster.request("POST", "/v1/channels/chat:test", {})
        assert not answer["sent"]
        views = [
            cluster.request("GET", f"/v1/{path}") for path in ("channels", "alerts", "doctor", "overview", "report")
        ]
        assert SECRET not in json.dumps([answer, *views])
        snapshot = tmp_path / "nodes" / "snapshot"
        address = f"http://127.0.0.1:{cluster.alive_nodes[0].http_port}"
        subprocess.run([*PEERCRON, "--addr", address, "snapshot", "save", str(snapshot)], check=True, timeout=60)
    assert b"slack-url" in with_uncompressed(snapshot.read_bytes()), "the snapshot must contain the channel"
    files = [path for path in (tmp_path / "nodes").rglob("*") if path.is_file()]
    kept = [path for path in files if SECRET.encode() in with_uncompressed(path.read_bytes())]
    assert kept == [], "the secret of a channel must be in no log, state or snapshot"


@pytest.mark.long
def test_without_a_quorum_the_first_running_node_reports_the_outage_in_two_minutes(tmp_path: Path, web: Web) -> None:
    with cluster_in(tmp_path, size=4) as cluster:
        cluster.start()
        cluster.request("PUT", "/v1/channels/hook", {"kind": "webhook", "target": f"{web.url}/alerts"})
        cluster.request("PUT", "/v1/alerts/cluster", {"channels": ["hook"]})
        cluster.digests()  # waits until all nodes know the channel
        for name in ("n1", "n3"):
            cluster[name].kill()
        lost_s = time.monotonic()
        wait_for(lambda: web.messages, "the outage to be reported", 120.0)
        print(f"reported after {time.monotonic() - lost_s:.0f} s: {web.messages[0]['text']!r}")
        assert "reported by node n2" in web.messages[0]["text"]
        time.sleep(30)
        assert len(web.messages) == 1, "the other node must learn that the outage was reported"
        cluster.start()
        wait_for(lambda: len(web.messages) > 1, "the end of the outage", 30.0)
        assert web.messages[1]["title"] == "[peercron] cluster peercron has a leader again"
