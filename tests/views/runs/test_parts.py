"""Views name a part by its element, and advise no repair that repeats a success or must fail again."""

from __future__ import annotations

from dataclasses import replace

from peercron.core.commands.runs import RunJob
from peercron.core.limits import RUNS_KEPT_PER_JOB
from peercron.views.json_rows import find_run_view
from peercron.views.problems.advice import repair_of_ended_run
from peercron.views.runs.shard_lines import group_lines
from tests.core.apply.flows.part_cluster import FILES, PartCluster
from tests.core.builders import drop_unrepaired_flows


def test_live_and_ended_parts_have_their_elements_and_a_summary_escapes_them():
    cluster, files = PartCluster(nodes=("n1",)), ["", "a\n\x1b[2J", "c", "d", "e"]
    cluster.lists(files)
    for _ in ("live", "ended"):
        view = find_run_view(cluster.state, cluster.last().id)
        assert [shard["element"] for shard in view["shards"]] == files
        assert [find_run_view(cluster.state, shard["id"])["element"] for shard in view["shards"]] == files
        cluster.converts(files[:4])
    assert [names for *_, names in group_lines(view["shard_summary"])] == [r"'', 'a\n\x1b[2J', 'c' and 1 more on n1"]


def test_the_flow_is_retried_only_while_its_successes_are_known():
    cluster = PartCluster()
    cluster.lists(["a", "b"])
    cluster.converts("a")
    run_id = cluster.last().id
    assert repair_of_ended_run(cluster.state, run_id).kind == "retry_flow"
    for _ in range(RUNS_KEPT_PER_JOB):
        cluster.do(RunJob("default/convert", (("file", "x"),), alone=True))
        cluster.converts()
    assert repair_of_ended_run(cluster.state, run_id).kind == "retry_flow"
    drop_unrepaired_flows(cluster.state)
    assert repair_of_ended_run(cluster.state, run_id).kind == "look"


def test_an_invalid_list_is_retried_only_after_an_edit():
    cluster = PartCluster(for_each=replace(FILES, result="flies"))
    cluster.lists(["a"])
    assert repair_of_ended_run(cluster.state, cluster.last().id).kind == "look"
    cluster.edit()
    assert repair_of_ended_run(cluster.state, cluster.last().id).kind == "retry_flow"


def test_the_reason_of_a_run_begins_with_its_failed_part():
    for failing, start in (("b", "part 'b' failed"), ("bc", "part 'c' failed, like 1 more")):
        cluster = PartCluster(nodes=("n1",))
        cluster.lists(["a", "b", "c"])
        cluster.converts(failing)
        assert find_run_view(cluster.state, cluster.last().id)["reason"].partition(":")[0] == start
