"""The commands `peercron pause` and `peercron resume`."""

from __future__ import annotations

from tests.cli.conftest import Shell


def test_the_cluster_is_paused_until_it_is_resumed(shell: Shell) -> None:
    assert shell.ok("pause") == "the cluster is paused: scheduled slots are skipped until `peercron resume`\n"
    assert shell.node.state.paused
    assert shell.ok("resume") == "the cluster is resumed\n"
    assert not shell.node.state.paused
