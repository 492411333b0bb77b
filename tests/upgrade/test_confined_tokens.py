"""During a rolling upgrade from 0.5.0, and after a node has gone back, a confined token has at most its rights."""

from __future__ import annotations

import sys

import pytest

from peercron.core.feature_level import LEVEL
from peercron.formats.api.credentials import digest_of
from tests.e2e.processes import Node, running, wait_for
from tests.upgrade.releases import WITH_WHEEL
from tests.upgrade.with_token import ADMIN_TOKEN, cluster_with_token

pytestmark = pytest.mark.processes

(RELEASE,) = (each for each in WITH_WHEEL if each.name == "0.5.0")
TOKEN = "pcr_" + "1" * 40
CREATION = {"name": "shop-ci", "scopes": ["jobs@shop", "data@shop"], "digest": digest_of(TOKEN).hex()}
WITHIN = [
    ("PUT", "/v1/state/shop/stock", b"1"),
    ("PUT", "/v1/jobs/shop%2Fload", {"shell": "true", "workers": ["shop-web"]}),
]
BEYOND = [
    ("GET", "/v1/state/bank/stock?consistency=stale", None),
    ("GET", "/v1/tokens?consistency=stale", None),
    ("GET", "/metrics", None),
    ("PUT", "/v1/state/bank/stock", b"0"),
    ("PUT", "/v1/jobs/shop%2Fon-a-member", {"shell": "true"}),
]
#: This version, but its journal keeps all entries.
WITHOUT_SNAPSHOTS = """
from peercron.cli import main
from peercron.node.early_snapshots import EarlySnapshots
EarlySnapshots._is_harmless = lambda self: False
main()
"""
THIS_VERSION = [sys.executable, "-m", "peercron"]


def statuses(node: Node, requests) -> set[int]:
    return {node.request(*each, headers={"Authorization": f"Bearer {TOKEN}"})[0] for each in requests}


def start(node: Node, program: list[str]) -> None:
    if node.alive:
        assert node.stop() == 0
    node.command[: node.command.index("--self")] = program
    node.spawn()


def has_snapshot(node: Node) -> bool:
    return any(node.data_dir.rglob("snapshot-*.pcs"))


def assert_confined(node: Node) -> None:
    assert statuses(node, WITHIN) <= {200, 201}
    assert statuses(node, BEYOND) == {403}


def assert_shut_out(node: Node) -> None:
    """Ask from the node's first moment, until it has ended or halted. Status 0 means that nothing listens."""

    def has_given_up() -> bool:
        assert statuses(node, BEYOND + WITHIN) <= {0, 401}
        return not node.alive or bool(node.status().get("halted"))

    wait_for(has_given_up, "the release to give up")
    assert statuses(node, BEYOND + WITHIN) == {401 if node.alive else 0}
    assert "upgrade it" in node.log_text()


@pytest.mark.timeout(300)
def test_a_confined_token_never_has_more_than_its_rights(tmp_path, environment_of):
    release = ["env", *[f"{name}={value}" for name, value in environment_of(RELEASE).items()], *THIS_VERSION]
    cluster = cluster_with_token(tmp_path)
    one, two, three = cluster.nodes
    for node in cluster.nodes:
        start(node, release)
    with running(cluster):
        wait_for(lambda: one.status().get("level") == RELEASE.level, "the level of the release")
        admin = {"name": "admin", "scopes": ["admin"], "digest": digest_of(ADMIN_TOKEN).hex()}
        cluster.request("POST", "/v1/tokens", admin)
        cluster.request("PUT", "/v1/state/bank/stock", b"7")

        # No node of a mixed cluster creates the token, not even without its confined scopes.
        start(one, [sys.executable, "-c", WITHOUT_SNAPSHOTS])
        cluster.wait_ready()
        start(two, THIS_VERSION)
        cluster.wait_ready()
        for creation in (CREATION, CREATION | {"scopes": ["read", "jobs@shop"]}):
            for node in (one, two):
                status, refusal = node.request("POST", "/v1/tokens", creation)
                assert (status, refusal["code"]) == (409, "unsupported")
                assert "n3 runs 0.5.0" in refusal["detail"]
            status, refusal = three.request("POST", "/v1/tokens", creation)
            assert (status, refusal["code"]) == (422, "invalid")
            assert "scopes" in refusal["detail"]
        for node in cluster.nodes:
            assert [each["name"] for each in node.get("/v1/tokens")["tokens"]] == ["admin"]
            assert statuses(node, BEYOND + WITHIN) == {401}

        start(three, THIS_VERSION)
        cluster.wait_ready()
        wait_for(lambda: all(node.status().get("level") == LEVEL for node in cluster.nodes), "this version's level")
        cluster.request("PUT", "/v1/namespaces/shop", {"workers": ["shop-web"]})
        cluster.request("POST", "/v1/tokens", CREATION)
        for node in cluster.nodes:
            assert_confined(node)

        # One node goes back with the token in its journal, and one with a snapshot of this version.
        wait_for(lambda: has_snapshot(two), "a snapshot")
        for node in (one, two):
            start(node, release)
            assert has_snapshot(node) is (node is two)
            assert_shut_out(node)
            start(node, THIS_VERSION)
            cluster.wait_ready()
            assert_confined(node)
