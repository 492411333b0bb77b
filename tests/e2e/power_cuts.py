"""Cuts the power of real nodes, on a real file system. Needs root, loop devices and `mkfs`.

A host has an image file on a loop device, a PID namespace, and a boot id. A cut kills the namespace, and shuts the file
system down without flushing its journal. The next mount has only what had reached the device. A cut does not imitate
torn sectors, or a disk that lies about its cache.

    with powered_cluster(tmp_path) as power:
        power.cluster.start()
        power.cut(*power.cluster.nodes)
        power.cluster.start()
"""

from __future__ import annotations

import fcntl
import os
import shutil
import signal
import struct
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.processes import STOP_S, Cluster, Node, wait_for

#: The shutdown ioctl of ext4 and XFS, and its flag "flush neither data nor the journal".
SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
IMAGE_BYTES = 4 << 30
_PATH = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"
_MKFS_OPTIONS = {"ext4": ["-E", "lazy_journal_init=1"], "xfs": []}
_MOUNT_OPTIONS = {"ext4": "loop,noinit_itable", "xfs": "loop,nouuid"}
#: The first process of a host. It lets go of the other hosts' disks, whose loop devices it would keep in use.
_INIT = """
for disk in "${0%/*}"/*.disk; do [ "$disk" = "$0" ] || umount --lazy "$disk"; done 2>/dev/null
cat /proc/sys/kernel/random/uuid >"$0.boot" && mount --bind "$0.boot" /proc/sys/kernel/random/boot_id && "$@"
exit $?
"""


class Disk:
    """A file system of its own at `path`."""

    def __init__(self, path: Path, file_system: str = "ext4") -> None:
        self.path, self._image, self._file_system = path, path.with_suffix(".img"), file_system
        mkfs = shutil.which(f"mkfs.{file_system}", path=_PATH)
        if os.geteuid() != 0 or mkfs is None or not Path("/dev/loop-control").exists():
            pytest.skip(f"needs root, loop devices and mkfs.{file_system}")
        path.mkdir()
        with self._image.open("xb") as image:
            image.truncate(IMAGE_BYTES)
        subprocess.run([mkfs, "-q", *_MKFS_OPTIONS[file_system], self._image], check=True)
        self._mount()

    def _mount(self) -> None:
        subprocess.run(["mount", "-o", _MOUNT_OPTIONS[self._file_system], self._image, self.path], check=True)

    def shut_down(self) -> None:
        """Drop all that is not synced. Two checks come first, because the ioctl would stop the machine's disk too."""
        folder = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            device = os.fstat(folder).st_dev
            assert device not in (self._image.stat().st_dev, Path("/").stat().st_dev), f"{self.path} is not mounted"
            backing = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file").read_text()
            assert self._image.samefile(backing.strip()), f"{self.path} is not the mount of {self._image}"
            fcntl.ioctl(folder, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(folder)

    def mount_again(self) -> None:
        """Mount a copy of the image. The mount namespace of another test may still hold the stopped file system."""
        self.unmount()
        copy = self._image.with_suffix(".copy")
        subprocess.run(["cp", "--sparse=always", self._image, copy], check=True)
        copy.replace(self._image)
        self._mount()

    def unmount(self) -> None:
        subprocess.run(["umount", "--lazy", self.path], check=True)

    def close(self) -> None:
        self.unmount()
        self._image.unlink()

    def prove_loss(self) -> None:
        """Fail unless a cut keeps a synced file, and loses the content of an unsynced one."""
        synced, unsynced = self.path / "synced", self.path / "unsynced"
        unsynced.write_text("data")
        synced.write_text("data")
        subprocess.run(["sync", synced, self.path], check=True)
        self.shut_down()
        self.mount_again()
        assert synced.read_text() == "data", "the cut has lost synced data"
        assert not unsynced.exists() or unsynced.read_text() != "data", "the cut has kept unsynced data"
        synced.unlink()
        unsynced.unlink(missing_ok=True)


class PoweredCluster:
    """Gives each node of a cluster a host whose power can be cut. The logs of the nodes are not on these disks."""

    def __init__(self, cluster: Cluster, file_system: str, cleanup: ExitStack) -> None:
        self.cluster, self._file_system, self._cleanup = cluster, file_system, cleanup
        self.disks: dict[str, Disk] = {}
        for node in cluster.nodes:
            self.give_host(node)

    def give_host(self, node: Node) -> None:
        """Move a node that has never run to a new host. Its data directory and the parent of that do not exist yet."""
        disk = self.disks[node.name] = Disk(self.cluster.folder / f"{node.name}.disk", self._file_system)
        self._cleanup.callback(disk.close)
        self._cleanup.callback(_kill_host, node)
        node.data_dir = disk.path / "peercron-data" / node.name
        node.command[node.command.index("--data-dir") + 1] = str(node.data_dir)
        host = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", _INIT, str(disk.path)]
        node.command = [*host, *node.command]

    def cut(self, *nodes: Node) -> None:
        """Cut the power of these hosts together, and mount their disks again. `Cluster.start` boots them."""
        for node in nodes:
            _send_kill(node)
        for node in nodes:
            _kill_host(node)
            self.disks[node.name].shut_down()
        for node in nodes:
            self.disks[node.name].mount_again()


def _send_kill(node: Node) -> None:
    """Kill the first process of the node's namespace. The kernel then kills all others."""

    def is_sent() -> bool:
        with suppress(FileNotFoundError, ProcessLookupError):
            for child in Path(f"/proc/{node.pid}/task/{node.pid}/children").read_text().split():
                os.kill(int(child), signal.SIGKILL)
                return True
        return False

    wait_for(lambda: not node.alive or is_sent(), f"the first process of {node.name}'s host")


def _kill_host(node: Node) -> None:
    _send_kill(node)
    if node.process is not None:
        node.process.wait(STOP_S)


@contextmanager
def powered_cluster(folder: Path, file_system: str = "ext4", **more: Any) -> Iterator[PoweredCluster]:
    """Yield a cluster that has not started yet, once a cut is proven to lose unsynced data. `more`: see `Cluster`.

    End its nodes only with `cut`: a signal would reach their hosts' `unshare`.
    """
    with ExitStack() as cleanup:
        power = PoweredCluster(Cluster(folder, **more), file_system, cleanup)
        power.disks["n1"].prove_loss()
        try:
            yield power
        except BaseException:
            for node in power.cluster.nodes:
                if node.log.exists():
                    print(f"--- end of the log of {node.name}:\n{node.log_text()[-4000:]}")
            raise
