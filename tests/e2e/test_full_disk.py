"""A node whose disk is full reports it and ends. No run ends with it, and no acknowledged write is lost."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from peercron.errors import PeercronError
from tests.e2e.acknowledged_writes import Writers
from tests.e2e.processes import Cluster, Node, running, wait_for
from tests.e2e.test_jobs_in_applications import Shop


@pytest.fixture
def disks(tmp_path: Path) -> Iterator[Path]:
    """Mount a small file system for each node, and `data` for an application. ext2 cannot reserve room."""
    if os.geteuid() != 0 or not shutil.which("mkfs.ext2"):
        pytest.skip("needs root and mkfs.ext2")
    with ExitStack() as mounts:
        for name in ("n1", "n2", "n3", "data"):
            image, folder = tmp_path / f"{name}.image", tmp_path / name
            folder.mkdir()
            subprocess.run(["mkfs.ext2", "-q", "-m0", "-b4096", image, "64m"], check=True, capture_output=True)
            if subprocess.run(["mount", "-o", "loop,errors=remount-ro", image, folder], check=False).returncode:
                pytest.skip("cannot mount a file system on this machine")
            mounts.callback(subprocess.run, ["umount", "--lazy", folder], check=False)
            (folder / "lost+found").rmdir()
        yield tmp_path


def leave_little_room(folder: Path) -> None:
    (folder / "junk").write_bytes(bytes(shutil.disk_usage(folder).free - (5 << 20)))


def assert_reports_full_disk(node: Node) -> None:
    """The log names the cause, and the exit code tells a supervisor to restart the node."""
    assert node.process is not None
    assert node.process.wait() == 1
    assert f"peercron: no room left in {node.data_dir}/log: No space left on device (" in node.log_text()
    assert "Traceback" not in node.log_text()


@pytest.mark.root
def test_the_cluster_continues_when_the_leader_s_disk_is_full(disks: Path) -> None:
    cluster = Cluster(disks)
    try:
        leader = cluster.start()
        leave_little_room(leader.data_dir)
        with Writers(cluster.others(leader), size=16_384) as writers:
            wait_for(lambda: not leader.alive, "the leader to end")
            before = len(writers.acknowledged)
            wait_for(lambda: len(writers.acknowledged) > before + 50, "writes through the new leader")
        assert_reports_full_disk(leader)
        (leader.data_dir / "junk").unlink()
        cluster.start()
        assert writers.missing(cluster) == []
        assert len(set(cluster.digests().values())) == 1
    finally:
        cluster.close()


@pytest.mark.root
def test_nothing_is_lost_when_all_disks_are_full(disks: Path) -> None:
    cluster = Cluster(disks)
    try:
        cluster.start()
        for node in cluster.nodes:
            leave_little_room(node.data_dir)
        with Writers(cluster.nodes, size=65_536) as writers:
            wait_for(lambda: len(cluster.alive_nodes) <= 1, "two nodes to end")
        for node in cluster.nodes:
            if not node.alive:
                assert_reports_full_disk(node)
        for node in cluster.alive_nodes:
            status, _ = node.request("PUT", "/v1/state/load/refused", b"." * 65_536, timeout=3)
            assert not 200 <= status < 300
            node.stop()
        for node in cluster.nodes:
            (node.data_dir / "junk").unlink()
        cluster.start()
        assert writers.missing(cluster) == []
        assert len(set(cluster.digests().values())) == 1
    finally:
        cluster.close()


def fill(folder: Path) -> None:
    """Take all bytes and all inodes, as another program would."""
    (folder / "junk").mkdir()
    for name in ("large", *"0123456789"):  # a small file takes the blocks that a large one cannot use
        with suppress(OSError), open(folder / "junk" / name, "wb", buffering=0) as file:
            file.writelines(bytes(4096) for _ in range(20_000))
    with suppress(OSError):
        for n in range(20_000):
            (folder / f"junk/{n}.empty").touch()


def write_until_halt(node: Node) -> None:
    wait_for(lambda: node.request("PUT", "/v1/state/load/a", b"." * 65_536, timeout=1) and not node.alive, "the halt")


def lines(path: Path) -> list[str]:
    return path.read_text().split() if path.exists() else []


def start_job(cluster: Cluster, shell: str, **keys: object) -> Node:
    """Start a run that notes its node in `starts`, and return that node."""
    shell = f"echo $PEERCRON_NODE >> starts; {shell}"
    cluster.add_job({"name": "job", "shell": shell, "cwd": str(cluster.folder), **keys})
    cluster.request("POST", "/v1/jobs/job:run")
    return cluster[wait_for(lambda: lines(cluster.folder / "starts"), "the start")[0]]


def run_in(cluster: Cluster, *states: str) -> dict:
    return wait_for(lambda: (run := cluster.runs("job")[0])["state"] in states and run, f"a run that is {states}")


UNTIL_GO = "until [ -e go ]; do sleep 0.05; done"


@pytest.mark.root
@pytest.mark.parametrize(
    ("writes", "keys"),
    [
        ("while :; do head -c 1M /dev/zero; sleep 0.02; done", {"lost_after": "2s"}),
        ("while :; do head -c 1M /dev/zero; sleep 0.02; done", {"lost_after": "0s"}),
        ("cat /dev/zero", {"lost_after": "2s", "retry": {"max": 5, "base": "100ms", "on": "other_node"}}),
    ],
    ids=["goes_on", "moves_fast", "fails"],
)
def test_a_run_that_has_filled_its_disk_does_not_fill_the_next(disks: Path, writes: str, keys: dict) -> None:
    with running(Cluster(disks)) as cluster:
        host = start_job(cluster, f"[ -e go ] || {{ {writes}; }} >> $PEERCRON_NODE/job.log 2> /dev/null", **keys)
        write_until_halt(host)

        def waits() -> bool:
            assert set(lines(disks / "starts")) == {host.name}, "the run has moved"
            return "its disk became full" in cluster.runs("job")[0]["reason"]

        wait_for(waits, "the run to wait for its node")
        assert cluster.alive_nodes == cluster.others(host)
        (disks / "go").touch()
        (host.data_dir / "job.log").unlink()
        cluster.start()
        assert {attempt["node"] for attempt in run_in(cluster, "succeeded")["attempts"]} == {host.name}


@pytest.mark.root
def test_the_run_also_stays_if_no_majority_has_heard_of_the_halt(disks: Path) -> None:
    with running(Cluster(disks, size=2)) as cluster:
        fills = "trap 'echo ended > go; exit' TERM; cat /dev/zero > $PEERCRON_NODE/job.log; sleep 60 & wait"
        host = start_job(cluster, f"[ -e go ] || {{ {fills}; }}", lost_after="5s")
        write_until_halt(host)
        wait_for(lambda: lines(disks / "go"), "the end of the attempt")
        (host.data_dir / "job.log").unlink()
        cluster.start()
        assert [attempt["node"] for attempt in run_in(cluster, "succeeded")["attempts"]] == [host.name] * 2


@pytest.mark.root
def test_a_healthy_run_outlives_the_full_disk_of_its_node(disks: Path) -> None:
    with running(Cluster(disks)) as cluster:
        host = start_job(cluster, UNTIL_GO)
        fill(host.data_dir)
        write_until_halt(host)
        shutil.rmtree(host.data_dir / "junk")
        cluster.start()
        (disks / "go").touch()
        assert [attempt["state"] for attempt in run_in(cluster, "succeeded")["attempts"]] == ["succeeded"]


@pytest.mark.root
def test_a_healthy_run_moves_after_its_lost_after(disks: Path) -> None:
    with running(Cluster(disks)) as cluster:
        host = start_job(cluster, f"echo little; {UNTIL_GO}", lost_after="2s")
        with suppress(OSError):
            (host.data_dir / "junk").write_bytes(bytes(64 << 20))
        write_until_halt(host)
        assert wait_for(lambda: lines(disks / "starts")[1:], "the next attempt") != [host.name]


def make_read_only(folder: Path) -> None:
    """Let ext4's driver find an error, as a disk that fails would."""
    device = Path(f"/sys/dev/block/{os.major(folder.stat().st_dev)}:{os.minor(folder.stat().st_dev)}").resolve().name
    Path(f"/sys/fs/ext4/{device}/trigger_fs_error").write_text("test")


@pytest.mark.root
@pytest.mark.parametrize("fault", [fill, make_read_only])
def test_the_only_member_keeps_its_run_through_starts_that_fail(disks: Path, fault) -> None:
    with running(Cluster(disks, size=1)) as cluster:
        host = start_job(cluster, f"{UNTIL_GO}; echo ended > ends", lost_after="0s")
        fault(host.data_dir)
        write_until_halt(host)
        for _ in range(3):
            host.spawn()
            write_until_halt(host)
            assert host.process is not None
            assert host.process.wait() == 1, "after status 2, systemd would end the guardian"
        (disks / "go").touch()
        wait_for(lambda: lines(disks / "ends"), "the end of the job", 10)
        if fault is fill:  # a file system that has failed needs a check, and so a reboot
            shutil.rmtree(host.data_dir / "junk")
            cluster.start()
            assert [attempt["state"] for attempt in run_in(cluster, "succeeded")["attempts"]] == ["succeeded"]


LONG_JOBS = """
import peercron.embedded.in_process_jobs
peercron.embedded.in_process_jobs.NODE_AWAY_S = 1.5

@peercron.job(in_process={in_process}, timeout="5m")
async def long():
    note("begun")
    await asyncio.to_thread(wait_for, "../go")
    pathlib.Path(os.environ["APP_DATA"], "../ends").write_text("ended")

JOBS = [long]
"""


@pytest.mark.root
@pytest.mark.parametrize("in_process", [True, False])
def test_the_job_of_an_application_outlives_its_halted_node(disks: Path, in_process: bool) -> None:
    with Shop(disks) as shop:
        (disks / "log").touch()
        (shop.folder / "log").symlink_to(disks / "log")
        shop.deploy(LONG_JOBS.format(in_process=in_process), in_process=False)
        run_id = shop.run("long")
        wait_for(lambda: shop.calls, "the start")
        fill(shop.folder)

        def has_failed_thrice() -> bool:
            with suppress(PeercronError):
                shop.post("/v1/queues/default/load/items", {"payload": "." * 60_000})
            return shop.log.count("ended with status") >= 3

        wait_for(has_failed_thrice, "three ends of the node")
        (disks / "go").touch()
        wait_for(lambda: lines(disks / "ends"), "the end of the job", 10)
        shutil.rmtree(shop.folder / "junk")
        assert [attempt["state"] for attempt in shop.ended(run_id)["attempts"]] == ["succeeded"]
