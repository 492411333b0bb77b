"""The commands `peercron pause` and `peercron resume`."""

from __future__ import annotations

import shlex

from peercron.core.commands.jobs import PutJob
from peercron.core.model.triggers import EveryTrigger
from tests.cli.conftest import Shell
from tests.core.builders import definition, fire


def test_the_cluster_is_paused_until_it_is_resumed(shell: Shell) -> None:
    assert shell.ok("pause") == "the cluster is paused: scheduled slots are skipped until `peercron resume`\n"
    assert shell.node.state.paused
    assert shell.ok("resume") == "the cluster is resumed\n"
    assert not shell.node.state.paused


def test_resume_and_report_name_a_job_whose_last_slot_fell_into_the_pause_until_its_repair(shell: Shell) -> None:
    shell.ok("pause")
    for name, next_ms in (("monthly", 2**50), ("final", -1)):
        shell.node_does(shell.node.do(PutJob(definition(name, trigger=EveryTrigger(1_000)))))
        shell.node.state.now_ms += 1_000
        shell.node_does(shell.node.do(fire(shell.node.state, shell.node.state.now_ms, name=name, next_ms=next_ms)))
    lines = shell.ok("resume").splitlines()[1:]
    assert [line.partition(":")[0] for line in lines] == ["monthly", "final"]
    report = shell("report", "--since", "2020-01-01")
    assert report.exit_code == 5
    for command in [line.partition("repair: ")[2] for line in lines]:
        assert command in report.output
        shell.ok(*shlex.split(command)[1:])
    assert len(shell.node.state.runs) == 2
    assert shell.ok("resume") == "the cluster is resumed\n"
