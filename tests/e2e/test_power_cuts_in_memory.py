"""With --durability memory, a power failure may lose writes, but the nodes start."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from tests.e2e.power_cuts import powered_cluster

pytestmark = pytest.mark.root


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize(
    ("file_system", "cuts"),
    [("ext4", 1), *(pytest.param(each, 10, marks=pytest.mark.exhaustive) for each in ("ext4", "xfs"))],
)
def test_all_nodes_start_after_a_cut(tmp_path: Path, size: int, file_system: str, cuts: int) -> None:
    rng = random.Random(size)
    with powered_cluster(tmp_path, file_system, size=size, flags=("--durability", "memory")) as power:
        cluster = power.cluster
        for _ in range(cuts):
            cluster.start()
            for n in range(rng.randrange(1, 30)):
                cluster.request("PUT", f"/v1/state/pay/{n}", b"%d" % rng.getrandbits(8_000))
            power.cut(*cluster.nodes)
        cluster.start()
        cluster.request("PUT", "/v1/state/pay/last", b"1")
        assert len(set(cluster.digests().values())) == 1
