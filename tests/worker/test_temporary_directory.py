"""An ephemeral worker deletes the directories of killed workers, and no others."""

from peercron.system.host.locked_directory import LockedDirectory
from peercron.worker.injected_dependencies import TemporaryDirectory


def test_only_the_directory_of_a_killed_ephemeral_worker_is_deleted(tmp_path):
    killed, alive, starting = (TemporaryDirectory(tmp_path) for _ in range(3))
    stopped = LockedDirectory(tmp_path / "web-1")
    for directory in (killed, alive, stopped):
        (directory.path / "worker.json").touch()
    for directory in (killed, starting, stopped):
        LockedDirectory.close(directory)
    TemporaryDirectory(tmp_path).close()
    assert set(tmp_path.iterdir()) == {alive.path, starting.path, stopped.path}
    alive.close()
