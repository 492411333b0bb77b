"""`LocalCluster.flow` runs all steps of a flow in one call."""

from __future__ import annotations

from typing import Any, ClassVar

import pytest

from peercron import Job
from peercron.errors import Refused
from peercron.testing import LocalCluster


class Extract(Job):
    schedule = "0 2 * * *"

    async def run(self, ctx: Any) -> dict[str, Any]:
        return {"files": ["a", "b"], "day": ctx.params.get("day", "")}


class Clean(Job):
    after: ClassVar = ["extract"]

    def run(self, ctx: Any) -> dict[str, Any]:
        if ctx.results["extract"]["day"] == "sun":
            raise ValueError("the table is locked")
        return {"rows": 2 * len(ctx.results["extract"]["files"])}


class Load(Job):
    after: ClassVar = ["clean"]
    seen: ClassVar[list[Any]] = []

    def run(self, ctx: Any) -> None:
        self.seen.append((ctx.slot, ctx.results["clean"]["rows"]))


class Tidy(Job):
    after: ClassVar = ["load"]
    require = "any_failed"

    async def run(self, ctx: Any) -> set[int]:
        return {1}


def test_a_flow_is_tested_in_three_lines() -> None:
    with LocalCluster(Extract, Clean, Load, Tidy) as cluster:
        flow = cluster.flow("extract")
        assert (flow.state, flow.steps["load"].runs) == ("succeeded", 1)
        assert flow.steps["clean"].result == {"rows": 4}
        assert Load.seen.pop() == (flow.slot, 4)
        assert list(flow.steps) == ["extract", "clean", "load", "tidy"]
        assert (flow.steps["tidy"].state, flow.steps["tidy"].runs) == ("not_needed", 0)


def test_a_failed_step_says_why_later_ones_did_not_run() -> None:
    with LocalCluster(Extract, Clean, Load, Tidy) as cluster:
        flow = cluster.flow("extract", day="sun")
        assert (flow.state, flow.reason) == ("failed", "clean failed: ValueError: the table is locked")
        assert [step.state for step in flow.steps.values()] == ["succeeded", "failed", "skipped", "succeeded"]


def test_scheduled_flows_are_listed() -> None:
    with LocalCluster(Extract, Clean, Load) as cluster:
        cluster.advance("3d")
        assert [(flow.slot.day, flow.state) for flow in cluster.flows("extract")] == [
            (1, "succeeded"),
            (2, "succeeded"),
            (3, "succeeded"),
        ]


def test_a_job_without_later_steps_begins_no_flow() -> None:
    with LocalCluster(Extract) as cluster, pytest.raises(Refused, match="no job runs after extract"):
        cluster.flow("extract")
