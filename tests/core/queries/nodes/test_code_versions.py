"""The newest version that any node has defines the jobs of a module. A mere start never changes which one that is."""

from __future__ import annotations

from random import Random

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.members import ExpireSession, ReportCode
from peercron.core.limits import CODE_VERSIONS_KEPT, NODE_MODULES_MAX
from peercron.core.queries.nodes.code_versions import code_report, newer_nodes
from tests.core.builders import cluster, done, refused

SHOP = "import:shop"


def imports(state: ClusterState, name: str, digest: str, owner: str = SHOP) -> list[str]:
    """Let a node import a version, and return the nodes with a newer one."""
    if command := code_report(state, f"id-{name}", {owner: digest}):
        done(state, command)
    return newer_nodes(state, f"id-{name}", owner)


def after_deployment() -> ClusterState:
    state = cluster("a", "b", "c")
    for name, digest in ("a1", "b1", "c1", "a2", "b2"):
        assert imports(state, name, digest) == []
    return state


def test_a_start_with_old_code_does_not_count_even_while_the_others_are_down() -> None:
    state = after_deployment()
    done(state, ExpireSession("id-a", 1))
    done(state, ExpireSession("id-b", 1))
    assert imports(state, "c", "1") == ["a", "b"]
    assert imports(state, "c", "2") == []


def test_a_node_without_a_past_and_one_that_catches_up_halfway_are_outdated() -> None:
    state = after_deployment()
    imports(state, "a", "3")
    assert imports(state, "c", "2") == ["a"]
    done(state, ReportCode("id-c", (), ()))
    assert imports(state, "c", "1") == ["a", "b"]


def test_a_rollback_counts_from_its_first_node_on_and_can_be_undone() -> None:
    state = after_deployment()
    assert imports(state, "a", "1") == []
    assert imports(state, "b", "2") == ["a", "c"]
    assert imports(state, "c", "2") == []
    assert imports(state, "a", "1") == ["b", "c"]


def test_old_code_counts_when_no_node_has_newer_code_any_more() -> None:
    state = after_deployment()
    done(state, ReportCode("id-a", (), ()))
    del state.members["id-b"]
    assert imports(state, "c", "1") == []
    assert imports(state, "a", "2") == ["c"]
    assert state.node_code.keys() == {"id-a", "id-c"}


def test_a_failed_import_gives_up_no_version() -> None:
    state = after_deployment()
    assert [code_report(state, node, {SHOP: ""}) for node in ("id-a", "id-b")] == [None, None]
    assert imports(state, "c", "1") == ["a", "b"]


def test_a_renamed_module_is_newer_than_its_predecessor() -> None:
    state = after_deployment()
    imports(state, "a", "3", "import:store")
    assert newer_nodes(state, "id-b", SHOP, "import:store") == ["a"]
    assert newer_nodes(state, "id-a", "import:store", SHOP) == []


@pytest.mark.parametrize("seed", range(20))
def test_starts_without_a_change_of_code_write_nothing(seed: int) -> None:
    state, dice, code = cluster("a", "b", "c"), Random(seed), {}
    for _ in range(30):
        name = dice.choice("abc")
        code[name] = str(dice.randrange(4))
        imports(state, name, code[name])
        assert not any(code_report(state, f"id-{each}", {SHOP: digest}) for each, digest in code.items())
        assert len({digest for each, digest in code.items() if not newer_nodes(state, f"id-{each}", SHOP)}) == 1


def test_the_tables_are_bounded_and_only_nodes_can_report() -> None:
    state = cluster("a")
    for digest in range(CODE_VERSIONS_KEPT // NODE_MODULES_MAX + 1):
        done(state, code_report(state, "id-a", {f"import:m{n}": str(digest) for n in range(NODE_MODULES_MAX + 1)}))
    assert (len(state.code_versions), len(state.node_code["id-a"])) == (CODE_VERSIONS_KEPT, NODE_MODULES_MAX)
    assert newer_nodes(state, "id-a", f"import:m{NODE_MODULES_MAX}") == []
    assert code_report(state, "id-x", {SHOP: "1"}) is None
    assert refused(state, ReportCode("id-x", (), ())) is Refusal.NOT_FOUND
