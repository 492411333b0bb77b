"""Replicas find each other through DNS. They leave the cluster when stopped, and can return with empty disks."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

from benchmarks.support.cluster import free_peers
from tests.e2e.processes import PEERCRON, Node, wait_for


class Deployment:
    """Replicas with different addresses and the same port.

    `--peers` lists the addresses that a replica would get from DNS.
    """

    def __init__(self, folder: Path) -> None:
        self.folder, self.port = folder, int(free_peers(1)[0].rpartition(":")[2])
        self.replicas: dict[int, Node] = {}

    def start(self, number: int, *seen: int) -> Node:
        host, data_dir = self.host(number), self.folder / str(number)
        names = ",".join(f"{self.host(each)}:{self.port}" for each in seen)
        flags = ["--peers", names, "--self", f"{host}:{self.port}", "--expect", "3", "--data-dir", str(data_dir)]
        command = [*PEERCRON, *flags, "--leave-on-terminate"]
        log = self.folder / f"{number}.log"
        replica = Node(str(number), self.port, self.port + 1_000, data_dir, log, command, host=host)
        replica.spawn()
        self.replicas[number] = replica
        return replica

    @staticmethod
    def host(number: int) -> str:
        return f"127.0.0.{10 + number}"

    def has(self, *numbers: int) -> bool:
        """Return whether the cluster consists of these replicas, and all are voters that are up."""
        status: dict[str, Any] = self.replicas[numbers[0]].status()
        hosts = [member["name"] for member in status.get("members", ())]
        return (
            bool(status.get("healthy"))
            and status["voters"] == len(numbers)
            and sorted(hosts) == sorted(map(self.host, numbers))
        )


def test_replicas_that_find_each_other_by_name_form_one_cluster(tmp_path: Path) -> None:
    deployment = Deployment(tmp_path)
    try:
        first = deployment.start(1, 1, 2)
        second = deployment.start(2, 2)
        wait_for(lambda: "2 of 3 expected nodes are there" in first.log_text(), "the first replica to say why it waits")
        deployment.start(3, 1, 2, 3)
        wait_for(lambda: deployment.has(1, 2, 3), "the cluster")
        fourth = deployment.start(4, 1)
        wait_for(lambda: deployment.has(1, 2, 3, 4), "a later replica")
        assert second.stop() == 0
        wait_for(lambda: deployment.has(1, 3, 4), "the end of the membership of a replica that was stopped")
        fourth.kill()
        shutil.rmtree(fourth.data_dir)
        deployment.start(4, 1)
        wait_for(
            lambda: "joined" in fourth.log_text().rpartition("joining")[2],
            "the next replica at the same address to join",
        )
        wait_for(lambda: deployment.has(1, 3, 4), "a cluster without the lost member")
    finally:
        for replica in deployment.replicas.values():
            print(replica.log_text())  # shown if the test fails
            if replica.alive:
                replica.kill()
