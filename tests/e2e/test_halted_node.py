"""A node that halts after an error ends its attempts, says why, and exits with 1, so that it is started again."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.e2e.processes import STOP_S, Cluster, wait_for

#: Runs peercron. While the file `broken` exists, each sync raises `error`.
FAILING_SYNC = """
import os
from peercron.cli import main

def sync(fd, real=os.fdatasync):
    if os.path.exists({broken!r}):
        raise {error}
    real(fd)

os.fdatasync = sync
main()
"""


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        ("OSError(5, 'Input/output error')", "OSError: [Errno 5] Input/output error"),
        ("RuntimeError('a defect')", "RuntimeError: a defect"),
    ],
    ids=["disk", "internal"],
)
def test_a_node_that_halts_after_an_error_exits_with_1(tmp_path: Path, error: str, reason: str) -> None:
    broken, pid_file = tmp_path / "broken", tmp_path / "pid"
    cluster = Cluster(tmp_path, size=1)
    (node,) = cluster.nodes
    node.command[1:3] = ["-c", FAILING_SYNC.format(broken=str(broken), error=error)]
    try:
        cluster.start()
        # With `keep`, the end of the lease does not end the attempt. Only the end of the node does.
        cluster.add_job({"name": "long", "shell": f"echo $$ > {pid_file}; exec sleep 60", "on_disconnect": "keep"})
        cluster.request("POST", "/v1/jobs/long:run")
        pid = int(wait_for(lambda: pid_file.exists() and pid_file.read_text(), "the attempt"))
        assert node.request("PUT", "/v1/state/default/before", b"kept")[0] in {200, 201}

        broken.touch()
        assert node.request("PUT", "/v1/state/default/after", b"refused")[0] not in {200, 201}
        assert node.process is not None
        assert node.process.wait(STOP_S) == 1
        assert node.log_text().splitlines()[-1].startswith(f"peercron: this node has halted: {reason}; ")
        with pytest.raises(ProcessLookupError):
            os.kill(pid, 0)

        broken.unlink()
        cluster.start()
        assert node.request("GET", "/v1/state/default/before")[0] == 200
        assert node.stop() == 0
    finally:
        cluster.close()
