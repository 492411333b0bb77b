"""On a full disk, a real node lives on the reserve of its log: it schedules, restarts, and needs nobody afterwards."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from contextlib import closing

import pytest

from peercron.alerts.run_command import run_command
from peercron.client.node_directory import is_starting
from peercron.consensus.file_operations import FolderDisk
from peercron.consensus.journal import Journal
from tests.e2e.acknowledged_writes import Writers
from tests.e2e.processes import Cluster, wait_for
from tests.e2e.small_disks import small_disk
from tests.reserved_ports import free_ports

pytestmark = pytest.mark.root

FULL_DISKS = [
    ("ext4", "bytes"),
    ("tmpfs", "inodes"),
    *(
        pytest.param(*case, marks=pytest.mark.exhaustive)
        for case in (("ext4", "inodes"), ("xfs", "bytes"), ("tmpfs", "bytes"))
    ),
]


def finding(node, check):
    return next((row for row in node.get("/v1/doctor")["findings"] if row["check"] == check), None)


def successes(cluster, job):
    return sum(entry["outcome"] == "succeeded" for entry in cluster.ledger(job))


def wait_for_runs(cluster, job, more=2):
    before = successes(cluster, job)
    wait_for(lambda: successes(cluster, job) >= before + more, f"further runs of {job}")


@pytest.mark.parametrize(("file_system", "lack"), FULL_DISKS)
def test_a_single_host_restarts_and_is_healed_by_its_own_job(tmp_path, file_system, lack):
    with small_disk(tmp_path / "n1", file_system) as disk, closing(Cluster(tmp_path, size=1)) as cluster:
        node, due = cluster.start(), tmp_path / "due"
        cluster.add_job({"name": "clean", "every": "1s", "shell": f"if [ -e {due} ]; then rm -rf {disk.filler}; fi"})
        cluster.add_job({"name": "sliced", "every": "1s", "mode": "slice", "slice": "10s", "shell": "true"})
        wait_for_runs(cluster, "sliced", 1)
        disk.fill(lack)
        with Writers([node], size=4_096) as writers:
            for end in (node.kill, node.stop):
                before = len(writers.acknowledged)
                wait_for(lambda: len(writers.acknowledged) > before + 20, "writes on the full disk")  # noqa: B023
                end()
                disk.fill(lack)  # another program takes what the node has freed
                cluster.start()
        wait_for_runs(cluster, "clean")
        wait_for_runs(cluster, "sliced")
        full = finding(node, "disk_full")
        assert full["severity"] == "critical"
        assert "is full" in full["what"]
        assert "the log has room for" in full["what"]
        assert writers.missing(cluster) == []
        due.touch()
        wait_for(lambda: "is full" not in (finding(node, "disk_full") or {}).get("what", ""), "the cleaning")
        assert node.alive
        assert "Traceback" not in node.log_text()


def test_with_no_free_inode_the_doctor_does_not_say_fine(tmp_path):
    with small_disk(tmp_path / "n1", "tmpfs", size_mib=2_048) as disk, closing(Cluster(tmp_path, size=1)) as cluster:
        node = cluster.start()
        assert finding(node, "disk_full") is None
        disk.fill("inodes")
        assert "no free inodes" in (finding(node, "disk_full") or {}).get("what", "fine")


def test_a_snapshot_waits_for_room_and_the_reserve_is_filled_again(tmp_path):
    def write_mib(count):
        for _ in range(16 * count):
            cluster.request("PUT", "/v1/state/load/large", b"." * 65_000)

    def reserve_mib():
        status = max((node.data_dir / "log").glob("wal-*.log")).stat()
        return (status.st_blocks * 512 - status.st_size) >> 20

    with small_disk(tmp_path / "n1", "ext4") as disk, closing(Cluster(tmp_path, size=1)) as cluster:
        node = cluster.start()
        disk.fill("bytes")
        write_mib(20)  # more than a segment has
        assert reserve_mib() < 16
        disk.free()
        wait_for(lambda: reserve_mib() >= 31, "the whole reserve")
        wait_for(lambda: "snapshot_written" in node.log_text().rpartition("snapshot_failed")[2], "a snapshot")
        assert node.log_text().count("snapshot_failed") == 1


@pytest.mark.parametrize("file_system", ["ext2", "btrfs"])
def test_no_reserve_is_promised_where_it_would_not_help(tmp_path, file_system):
    with small_disk(tmp_path / "disk", file_system) as disk, closing(FolderDisk(disk.path / "log")) as folder:
        assert Journal(folder).reserve.left_bytes == 0


def test_a_reserve_does_not_fill_the_disk_of_other_programs(tmp_path):
    with small_disk(tmp_path / "disk", "tmpfs") as disk, closing(FolderDisk(disk.path / "log")) as folder:
        disk.fill("bytes")
        os.truncate(disk.filler / "bytes", 300 << 20)
        journal = Journal(folder)
        assert (round(journal.reserve.left_bytes / 2**20), shutil.disk_usage(disk.path).free >> 20) == (4, 16)
        with pytest.raises(OSError, match="no room"):
            folder.reserve("other", 17 << 20, at_least=17 << 20)


def test_the_alert_about_a_full_disk_needs_no_temporary_file(tmp_path, monkeypatch):
    with small_disk(tmp_path / "tmp", "tmpfs") as disk:
        monkeypatch.setattr("tempfile.tempdir", str(disk.path))
        disk.fill("bytes")
        assert run_command("cat", "n1 has a full disk", "title", 100, 60) == (0, b"n1 has a full disk")


APPLICATION = """
import asyncio, sys, peercron

done = asyncio.Event()

@peercron.every("1s")
async def tick():
    done.set()

async def main():
    async with peercron.Node(sys.argv[2], [tick], in_process=True, data_dir=sys.argv[1], options=sys.argv[3:]):
        await done.wait()
        async with peercron.Client() as client:
            print(await client.state.put("started", b"yes") is not None)

if __name__ == "__main__":
    asyncio.run(main())
"""


@pytest.mark.parametrize("lack", ["bytes", "inodes"])
def test_an_application_starts_its_node_on_a_full_disk(tmp_path, lack):
    def run_application():
        arguments = [disk.path / "data", f"127.0.0.1:{peer_port}", "--http", f"127.0.0.1:{http_port}"]
        done = subprocess.run(
            [sys.executable, program, *arguments], capture_output=True, text=True, timeout=60, check=False
        )
        assert (done.returncode, done.stdout) == (0, "True\n"), done.stderr
        wait_for(lambda: not is_starting(disk.path / "data"), "the end of the node")

    (peer_port, http_port), program = free_ports(2), tmp_path / "application.py"
    program.write_text(APPLICATION)
    with small_disk(tmp_path / "disk", "tmpfs") as disk:
        run_application()
        for _ in range(2):
            disk.fill(lack)
            run_application()


@pytest.mark.parametrize("lack", ["bytes", "inodes"])
def test_an_output_is_mailed_although_the_disk_has_refused_it(tmp_path, monkeypatch, lack):
    mails, sendmail = tmp_path / "mails", tmp_path / "bin" / "sendmail"
    sendmail.parent.mkdir()
    sendmail.write_text(f"#!/bin/sh\ncat >> {mails}\n")
    sendmail.chmod(0o755)
    monkeypatch.setenv("PATH", str(sendmail.parent), prepend=":")
    with small_disk(tmp_path / "n1", "tmpfs") as disk, closing(Cluster(tmp_path, size=1, forked=False)) as cluster:
        cluster.start()
        cluster.add_job({"name": "check", "shell": "echo $((50 + 50)) percent used", "mailto": "ops@example.org"})
        disk.fill(lack)
        cluster.request("POST", "/v1/jobs/check:run")
        wait_for(lambda: mails.exists() and "100 percent used" in mails.read_text(), "the mail", 30)
        assert "the host could not write the output" in mails.read_text()
