"""Output, copies, mail and health checks of real workers, asked at each of three real voters."""

import threading
from urllib.parse import quote
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from aiosmtpd.controller import Controller

from tests.e2e.processes import wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected
from tests.reserved_ports import free_port

NUMBERS = "".join(f"{n}\n" for n in range(1, 100_001)).encode()


class Inbox(list):
    async def handle_DATA(self, server, session, envelope):  # noqa: N802
        self.append(envelope.content)
        return "250 OK"


@pytest.fixture
def smtp():
    server = Controller(Inbox(), hostname="127.0.0.1", port=free_port())
    server.start()
    yield server
    server.stop()


def open_log(fleet, node, run_id, query=""):
    url = f"http://{node.host}:{node.http_port}/v1/runs/{quote(run_id, safe='')}/log?{query}"
    return build_opener(ProxyHandler({})).open(Request(url, headers=fleet._headers), timeout=60)


def log_of(*arguments):
    with open_log(*arguments) as response:
        return response.read()


def test_output_mail_and_checks_of_workers(tmp_path, smtp):
    with fleet_in(tmp_path, 3) as fleet:
        nodes, go, healthy, trigger = fleet.cluster.nodes, tmp_path / "go", tmp_path / "healthy", tmp_path / "trigger"
        one = fleet.spawn("one", "--smtp", f"127.0.0.1:{smtp.port}")
        two = fleet.spawn("two", "--ephemeral", "--name", "two", via=nodes[1])
        wait_connected(one)
        wait_connected(two)

        (tmp_path / "password").write_text("hunter2-hunter2")
        env = {"PASSWORD": {"file": str(tmp_path / "password")}}
        fleet.add_job(
            "big", nodes=["one"], shell="seq 100000; echo needle $PASSWORD", env=env, mailto="ops@example.org"
        )
        big = fleet.ended(fleet.start_run("big"))["id"]
        whole = log_of(fleet, nodes[0], big)
        assert whole.startswith(NUMBERS + b"needle ")
        assert b"hunter2" not in whole
        assert [log_of(fleet, node, big, "offset=7&attempt=1") for node in nodes] == [whole[7:]] * 3
        (line,) = wait_for(lambda: fleet.request("GET", "/v1/logs?text=needle")["lines"], "the copy")
        assert (line["run"], line["node"]) == (big, "one")
        (mail,) = wait_for(lambda: smtp.handler, "the mail")
        assert b"@one> seq 100000" in mail
        assert b"hunter2" not in mail

        check = {"name": "file", "service": {"command": ["test", "-e", str(healthy)]}, "interval": "1s", "rise": 1}
        fleet.add_job("checked", shell="true", checks=[check])
        fleet.add_job("watch", nodes=["two"], shell="true", on={"file": str(trigger)})
        waiting = fleet.start_run("checked")
        wait_for(lambda: "exit" in str(fleet.request("GET", "/v1/health")), "the failed check")
        assert not fleet.run(waiting)["attempts"]
        healthy.touch()
        assert fleet.ended(waiting)["state"] == "succeeded"
        trigger.touch()
        wait_for(lambda: fleet.request("GET", "/v1/jobs/watch/runs")["runs"], "the run for the file")

        fleet.add_job("last", nodes=["two"], shell="seq 100000")
        last = fleet.ended(fleet.start_run("last"))["id"]
        two.stop()
        assert [log_of(fleet, node, last) for node in nodes] == [NUMBERS] * 3

        wait = f"for i in $(seq 600); do test -e {go} && break; sleep 0.1; done"
        fleet.add_job("slow", nodes=["one"], shell=f"echo first; {wait}; seq 100000")
        with open_log(fleet, nodes[2], slow := fleet.start_run("slow"), "follow=1") as followed:
            assert followed.readline() == b"first\n"
            nodes[0].kill()
            wait_connected(one, 2)
            threading.Timer(0.5, go.touch).start()
            assert followed.read() == NUMBERS

        wait_for(lambda: not list((one.data_dir / "unsent-outputs").iterdir()), "the upload")
        one.stop()
        assert log_of(fleet, nodes[1], slow) == b"first\n" + NUMBERS
        for copy in tmp_path.glob("*/output-copies/*"):
            copy.unlink()
        note, _, tail = log_of(fleet, nodes[1], slow).partition(b"\n")
        assert b"missing: worker one, which ran the attempt, is offline" in note
        assert NUMBERS.endswith(tail)
        assert log_of(fleet, nodes[1], slow, f"offset={len(NUMBERS) - 1}") == b"100000\n"
