"""Job classes with declared params in `LocalCluster`."""

from __future__ import annotations

from typing import Any, ClassVar

import pytest

from peercron import Job
from peercron.errors import Refused
from peercron.testing import LocalCluster


class Deploy(Job):
    webhook = True
    params: ClassVar = {"ref": "main"}
    declared_params: ClassVar = {"ref": {"choices": ["main", "dev"]}}

    def run(self, ctx: Any) -> None:
        assert ctx.params == {"ref": "dev"}


def test_a_test_is_refused_like_any_caller() -> None:
    with LocalCluster(Deploy) as cluster:
        with pytest.raises(Refused, match="did you mean ref"):
            cluster.run("deploy", rfe="dev")
        with pytest.raises(Refused, match=r"params\.commits: unknown"):
            cluster.call_webhook("deploy", {"ref": "dev", "commits": []})
        assert cluster.call_webhook("deploy", {"ref": "dev", "commits": []}, event="push").state == "succeeded"
