"""A follower gets a long output in order, although the worker and the follower's voter are restarted."""

import re
import subprocess
from pathlib import Path

import pytest

from peercron.client.sync import SyncClient
from tests.e2e.followers import LINE_BYTES, Checked, Follower, writer
from tests.e2e.processes import PEERCRON, wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected

MIB = 1 << 20
#: A process that kept what passes through it would grow by far more in the long case.
GROWTH_MIB_MAX = 48


def resident_mib(pids):
    """Return the memory of these processes and of all their descendants."""
    found, waiting = {}, list(pids)
    while waiting:
        folder = Path(f"/proc/{(pid := waiting.pop())}")
        try:
            found[pid] = int(re.search(r"VmRSS:\s+(\d+)|$", (folder / "status").read_text())[1] or 0) // 1024
            waiting += [int(each) for path in folder.glob("task/*/children") for each in path.read_text().split()]
        except OSError:
            continue
    return found


@pytest.mark.timeout(1_000)
@pytest.mark.parametrize(
    ("size", "seconds"), [(40 * MIB, 16), pytest.param(1024 * MIB, 600, marks=pytest.mark.exhaustive)]
)
def test_following_goes_on_over_restarts_of_the_worker_and_the_voter(tmp_path, size, seconds):
    with fleet_in(tmp_path, 3) as fleet:
        nodes, go = fleet.cluster.nodes, tmp_path / "go"
        worker = fleet.spawn("one", via=nodes[1])
        wait_connected(worker)
        (tmp_path / "admin").write_text(token := fleet._headers["Authorization"].split()[1])
        addresses = [f"{node.host}:{node.http_port}" for node in nodes]
        flags = ["--addr", ",".join(addresses), "--token-file", str(tmp_path / "admin")]
        fleet.add_job("long", command=writer(size, seconds, go), lost_after="5m")
        run_id = fleet.start_run("long")
        follower = Follower([*PEERCRON, "run", "logs", "-f", run_id, *flags])

        def reach(share):
            wait_for(lambda: follower.checked.offset >= size * share - LINE_BYTES, f"{share} of it", seconds + 60)
            processes = [*nodes, worker, follower.process, *worker.guardians()]
            return resident_mib(each.pid for each in processes)

        try:
            first = reach(0.1)
            worker.kill()
            reach_while_away = follower.checked.offset
            worker.spawn()
            reach(0.3)
            nodes[0].kill()
            reach(0.35)
            nodes[0].spawn()
            nodes[0].wait_ready()
            before, last = reach(0.45) | first, reach(1)
        finally:
            go.touch()
            code = follower.wait(60)
        checked = follower.checked
        growth = {pid: last[pid] - before[pid] for pid in last.keys() & before.keys()}
        print(f"gaps: {checked.gaps}; MiB at the end: {sorted(last.values())}; growth: {sorted(growth.values())}")
        assert (code, checked.offset, checked.wrong) == (0, size, [])
        assert reach_while_away < size * 0.3
        assert max(growth.values()) < GROWTH_MIB_MAX
        assert [attempt["state"] for attempt in fleet.ended(run_id)["attempts"]] == ["succeeded"]

        def timed():
            return subprocess.run(
                [*PEERCRON, "run", "logs", "--times", run_id, *flags], capture_output=True, check=True
            )

        from_worker = timed().stdout
        text, stamps = re.subn(rb"(?m)^\d{4}-\d\d-\d\dT[\d:]{8}\.\d{3}\S+ ", b"", from_worker)
        kept = Checked().read(text.splitlines(keepends=True))
        assert (kept.offset, kept.wrong, stamps * LINE_BYTES) == (size, [], size - sum(kept.gaps))
        assert 16 * MIB <= size - sum(kept.gaps) <= 17 * MIB
        wait_for(lambda: not list((worker.data_dir / "unsent-outputs").iterdir()), "the upload")
        worker.stop()
        assert timed().stdout == from_worker, "the copy has the same lines and times"
        with SyncClient([f"http://{address}" for address in addresses], token=token) as client:
            assert b"".join(client.jobs.output(run_id, follow=True)) == text

        for copy in tmp_path.glob("*/output-copies/*"):
            copy.unlink()
        lacking = subprocess.run([*PEERCRON, "run", "logs", "-f", run_id, *flags], capture_output=True, check=False)
        assert lacking.returncode == 5
        assert b"missing: worker one, which ran the attempt, is offline" in lacking.stdout
