"""Small file systems that a test can fill, by bytes or by inodes. Needs root."""

from __future__ import annotations

import errno
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

_PATH = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"
INODES = 2_000
#: More files than any of these file systems takes.
FILES_MAX = 200_000


@contextmanager
def _until_full() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise


class SmallDisk:
    def __init__(self, path: Path) -> None:
        self.path, self.filler = path, path / "filler"

    def fill(self, lack: str) -> None:
        """Take all free "bytes" or "inodes", as another program would."""
        assert os.path.ismount(self.path), f"{self.path} is on the disk of the machine"
        self.filler.mkdir(exist_ok=True)
        if lack == "inodes":
            with _until_full():
                for number in range(FILES_MAX):
                    (self.filler / str(number)).touch()
            return
        with open(self.filler / "bytes", "ab", buffering=0) as file:
            for _ in range(2):  # a sync frees what the file system has set aside for delayed writes
                for size in (1 << 20, 4_096, 512):
                    with _until_full():
                        for _ in range(FILES_MAX):
                            file.write(bytes(size))
                subprocess.run(["sync", "--file-system", self.path], check=True)

    def free(self) -> None:
        shutil.rmtree(self.filler)


@contextmanager
def small_disk(path: Path, file_system: str, size_mib: int = 320) -> Iterator[SmallDisk]:
    """Mount a new file system at `path`. XFS needs 300 MiB."""
    mkfs, image = shutil.which(f"mkfs.{file_system}", path=_PATH), path.with_suffix(".img")
    if os.geteuid() != 0 or (file_system != "tmpfs" and (mkfs is None or not Path("/dev/loop-control").exists())):
        pytest.skip(f"needs root, loop devices and mkfs.{file_system}")
    path.mkdir()
    if file_system == "tmpfs":
        source = ["-t", "tmpfs", "-o", f"size={size_mib}m,nr_inodes={INODES}", "tmpfs"]
    else:
        with image.open("xb") as file:
            file.truncate(size_mib << 20)
        options = ["-b", "4096", "-N", str(INODES)] if file_system.startswith("ext") else []
        subprocess.run([mkfs, "-q", *options, image], check=True)
        source = ["-o", "loop", image]
    if subprocess.run(["mount", *source, path], capture_output=True, check=False).returncode:
        pytest.skip(f"cannot mount {file_system} on this machine")
    try:
        yield SmallDisk(path)
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)
        image.unlink(missing_ok=True)
