"""A week of business days is repaired by following `report` alone, and the work of each day is done once."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import time
from datetime import datetime
from pathlib import Path

from tests.e2e.processes import PEERCRON, Cluster, running, wait_for
from tests.e2e.wrong_clock import set_clock, use_settable_clock

#: Monday to Monday. Thursday is a holiday.
DAYS = [f"2025-12-{day}" for day in range(22, 30)]
CLOSED = ["sat", "sun", "2025-12-25"]
BUSINESS_DAYS = ["2025-12-22", "2025-12-23", "2025-12-24", "2025-12-26", "2025-12-29"]
#: Job -> the days on which it fails. `send` runs after `bill`.
FAILURES = {
    "pay": ["2025-12-23", "2025-12-26", "2025-12-29"],
    "bill": ["2025-12-24", "2025-12-26"],
    "send": ["2025-12-22", "2025-12-29"],
}


class Office:
    """Each job appends its day to a file of its own. It waits while the file `hold` exists."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster, self.folder = cluster, folder

    def job(self, name: str) -> dict:
        script = f"""
            cd {self.folder}; day=${{PEERCRON_SLOT_LOCAL%T*}}
            if test -e fail-{name}-$day; then echo "error: the bank is down"; exit 1; fi
            while test -e hold; do sleep 0.05; done
            echo $day >> done-{name}
        """
        daily = {"schedule": "0 8 * * *", "timezone": "Asia/Tokyo", "calendar": {"exclude": ["closed"]}}
        return {"name": name, "shell": script} | ({"after": ["bill"]} if name == "send" else daily)

    def done(self, name: str) -> list[str]:
        return sorted((self.folder / f"done-{name}").read_text(encoding="ascii").split())

    def set_clocks(self, local_time: str) -> None:
        wrong_by_ms = round((datetime.fromisoformat(f"{local_time}+09:00").timestamp() - time.time()) * 1_000)
        for node in self.cluster.nodes:
            set_clock(node, self.folder, wrong_by_ms)

    def wait_until_idle(self) -> None:
        def is_idle() -> bool:
            return all(run["finished_at"] for run in self.cluster.request("GET", "/v1/runs?limit=1000")["runs"])

        wait_for(is_idle, "the end of all runs")

    def let_pass(self, day: str) -> None:
        self.set_clocks(f"{day}T07:59:59.9")
        entries = DAYS.index(day) + 1
        wait_for(lambda: all(len(self.cluster.ledger(name)) >= entries for name in ("pay", "bill")), f"slots of {day}")
        self.wait_until_idle()

    def replace_leader(self) -> None:
        leader = self.cluster.leader()
        leader.kill()
        print(f"# {leader.name} is killed, and {self.cluster.leader().name} leads")
        self.cluster.start()

    def shell(self, line: str) -> subprocess.CompletedProcess[str]:
        node = self.cluster.leader()
        environ = os.environ | {"PEERCRON_ADDR": f"http://{node.host}:{node.http_port}", "TZ": "Asia/Tokyo"}
        command = [*PEERCRON, *shlex.split(line, comments=True)[1:]]
        result = subprocess.run(command, env=environ, capture_output=True, text=True, timeout=60, check=False)
        print(f"$ {line}\n{result.stdout}{result.stderr}", end="")
        return result

    def advice(self) -> list[str]:
        """Return the commands that `report` prints."""
        report = self.shell(f"peercron report --since {DAYS[0]}")
        commands = list(dict.fromkeys(re.findall(r"  (peercron .*)", report.stdout)))
        assert commands or report.returncode == 0
        return commands


def test_a_week_of_business_days_is_repaired_by_following_report(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    office = Office(cluster, tmp_path)
    for node in cluster.nodes:
        use_settable_clock(node, tmp_path)
    office.set_clocks(f"{DAYS[0]}T07:00")
    failures = [tmp_path / f"fail-{name}-{day}" for name, days in FAILURES.items() for day in days]
    for path in failures:
        path.touch()
    with running(cluster):
        cluster.request("PUT", "/v1/calendars/closed", {"days": CLOSED})
        cluster.request("POST", "/v1/apply", {"jobs": [office.job(name) for name in FAILURES]})
        for day in DAYS:
            office.let_pass(day)
            if day == "2025-12-24":
                office.replace_leader()
        assert office.done("pay") == ["2025-12-22", "2025-12-24"]

        for path in failures:
            path.unlink()
        (tmp_path / "hold").touch()
        for turn in range(len(failures)):
            if not (commands := office.advice()):
                break
            assert [office.shell(command).returncode for command in commands] == [0] * len(commands)
            if turn == 0:  # in the middle of the repairs
                office.replace_leader()
                (tmp_path / "hold").unlink()
            office.wait_until_idle()
        assert commands == []
        done = {name: office.done(name) for name in FAILURES}
        print(*(f"# {name} has done {' '.join(days)}" for name, days in done.items()), sep="\n")
        assert done == dict.fromkeys(FAILURES, BUSINESS_DAYS)
