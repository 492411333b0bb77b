"""Real nodes whose output files are damaged as by a power cut or a bad disk, read with the command line."""

import gzip
import subprocess
import sys

import pytest

from peercron.execution.outputs.checksums import lacks_checksum
from tests.e2e.processes import cluster_in, wait_for

NUMBERS = "".join(f"{n}\n" for n in range(1, 5_001)).encode()
WAN = ("--profile", "wan")


def finish(cluster, name, lines=5_000):
    """Run a new job on n1, and return the file of its output."""
    cluster.add_job({"name": name, "nodes": ["n1"], "shell": f"seq {lines}"})
    cluster.request("POST", f"/v1/jobs/{name}:run", {})
    (run,) = wait_for(lambda: [run for run in cluster.runs(name) if run["state"] == "succeeded"], "the run")
    (path,) = (cluster["n1"].data_dir / "output").glob(f"{run['attempts'][0]['token']}-*.log")
    return path


def logs(node, job):
    command = [sys.executable, "-m", "peercron", "job", "logs", job, "--addr", f"{node.host}:{node.http_port}"]
    return subprocess.run(command, capture_output=True, timeout=60, check=False)


def empty(path):
    for file in path.parent.glob(f"{path.name}*"):
        file.write_bytes(b"")


def flip(path):
    path.write_bytes(path.read_bytes().replace(b"\n1000\n", b"\n1001\n"))


def restart(node, *damages):
    node.stop()
    for damage, path in damages:
        damage(path)
    node.spawn()
    node.wait_ready()


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    """Two nodes with an archive. After the copies were made, n1 has restarted with two damaged outputs."""
    folder = tmp_path_factory.mktemp("pair")

    def wait_for_copies(count):
        for pattern in ("n2/output-copies/*.gz", "archive/*/*/*.gz"):
            wait_for(lambda pattern=pattern: len(list(folder.glob(pattern))) == count, "the copies", 60)

    with cluster_in(folder, size=2, flags=(*WAN, "--archive", str(folder / "archive"))) as cluster:
        emptied, flipped = finish(cluster, "emptied"), finish(cluster, "flipped")
        wait_for_copies(2)
        restart(cluster["n1"], (empty, emptied), (flip, flipped))
        finish(cluster, "later")
        wait_for_copies(3)
        yield cluster


def test_a_damaged_output_replaces_neither_its_copy_nor_its_archive(pair):
    copies = [*pair.folder.glob("n2/output-copies/*.gz"), *pair.folder.glob("archive/*/*/*.gz")]
    assert [gzip.decompress(path.read_bytes()) == NUMBERS for path in copies] == [True] * 6


@pytest.mark.parametrize("job", ["emptied", "flipped"])
def test_each_node_serves_the_whole_copy_of_a_damaged_output(pair, job):
    for node in pair.nodes:
        done = logs(node, job)
        assert (done.returncode, done.stdout == NUMBERS, done.stderr) == (0, True, b"")


@pytest.fixture(scope="module")
def lone(tmp_path_factory):
    """A lone node, which has restarted with two damaged outputs, and with that of an attempt that it had not ended."""
    with cluster_in(tmp_path_factory.mktemp("lone"), size=1) as cluster:
        node, folder = cluster["n1"], cluster["n1"].data_dir / "output"
        emptied, flipped = finish(cluster, "emptied"), finish(cluster, "flipped")
        restart(node, (empty, emptied), (flip, flipped))
        cluster.add_job(
            {"name": "live", "shell": "echo begun; sleep 60", "guarantee": "at_most_once", "lost_after": "0s"}
        )
        cluster.request("POST", "/v1/jobs/live:run", {})
        (live,) = wait_for(lambda: set(folder.glob("*.log")) - {emptied, flipped}, "the output")
        wait_for(live.read_bytes, "the first line")
        node.kill()
        empty(live)
        node.spawn()
        node.wait_ready()
        wait_for(lambda: cluster.runs("live")[0]["state"] == "lost", "the loss")
        yield node


@pytest.mark.parametrize("job", ["emptied", "flipped"])
def test_damage_without_a_copy_is_named(lone, job):
    done = logs(lone, job)
    note, _, tail = done.stdout.partition(b"\n")
    assert (done.returncode, NUMBERS.endswith(tail)) == (5, True)
    assert b"missing: the output is damaged on node n1" in note


def test_an_output_that_a_cut_has_taken_during_its_attempt_is_not_printed_as_nothing(lone):
    done = logs(lone, "live")
    assert (done.returncode, done.stdout[:26]) == (5, b"... the output is missing:")


def damage_the_middle(cluster):
    """Return the id of a run that has lost the second of its three MiB: lines 165,670 to 315,465."""
    finish(cluster, "long", 400_000)
    (path,) = (cluster["n1"].data_dir / "output").glob("*.log.1")
    wait_for(lambda: not lacks_checksum(path.with_suffix("")), "the checksums", 60)
    path.write_bytes(path.read_bytes().replace(b"200000", b"200001"))
    return cluster.runs("long")[0]["id"]


def test_lines_and_grep_read_around_damage_and_name_it(tmp_path):
    with cluster_in(tmp_path, size=1) as cluster:
        address = f"{cluster['n1'].host}:{cluster['n1'].http_port}"
        command = [sys.executable, "-m", "peercron", "run", "logs", damage_the_middle(cluster), "--addr", address]
        for option, code, text in (
            ("--lines=7", 0, "7\n"),
            ("--lines=350000", 0, "350000\n"),
            ("--lines=200000", 5, ""),
            ("--grep=350000", 5, "350000:350000\n"),
        ):
            done = subprocess.run([*command, option], capture_output=True, text=True, timeout=60, check=False)
            assert (done.returncode, done.stdout, "is damaged" in done.stderr) == (code, text, bool(code))
