"""A cluster with the flow list -> convert -> publish, in which convert has one part for each file."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection
from typing import Any

from peercron.core.commands import Command
from peercron.core.model.policies import ForEach, Mode
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.runs.lookups import runs_of
from peercron.core.reconciler.assignments import AttemptRows
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.core.reconciler.spec_builder import build_spec
from tests.core.builders import NOW, SECOND, attempt_of, cluster, done, finished, fired, job, only_run, place, put

FILES = ForEach("default/list", "files", "file")
CONVERT: dict[str, Any] = {"trigger": ManualTrigger(), "after": (FILES.step,), "mode": Mode.PARALLEL, "for_each": FILES}
SLOT = NOW + SECOND


def converted(*files: str | None) -> dict[str, Any]:
    """Return the result of convert for these files. None stands for a part without a result."""
    return {"parts": [None if file is None else {"made": file} for file in files]}


class PartCluster:
    """Its flow has begun, and the step `list` is running."""

    def __init__(self, **changes: Any) -> None:
        self.state = cluster("n1", "n2")
        put(self.state, "list")
        self.edit(**changes)
        put(self.state, "publish", trigger=ManualTrigger(), after=("default/convert",))
        fired(self.state, SLOT, name="list")
        self.flow = only_run(self.state, "list").id

    def edit(self, **changes: Any) -> None:
        put(self.state, "convert", **CONVERT | changes)
        place(self.state)

    def do(self, command: Command) -> Any:
        value = done(self.state, command, self.state.now_ms + 1).value
        place(self.state)
        return value

    def lists(self, files: object) -> None:
        self.ends("list", result=json.dumps({"files": files}, separators=(",", ":")))

    def ends(self, name: str, **changes: Any) -> None:
        self.do(finished(only_run(self.state, name), **changes))

    def spec(self, run: Run) -> AttemptSpec:
        assert run.definition is not None
        rows = AttemptRows(run, attempt_of(run), run.definition)
        return build_spec(self.state, rows, node="n1", url="", credential="", held=False)

    def running(self) -> list[Run]:
        return [run for run in self.state.runs.values() if run.parent and run.live_attempt]

    def file_of(self, part: Run) -> str:
        return self.spec(part).env.get("PEERCRON_PARAM_FILE", str(part.shard))

    def converts(self, failing: Collection[str] = (), made: Callable[[str], str] = str) -> list[str]:
        """End all parts, the last one first. Returns their files, sorted."""
        files = []
        while parts := self.running():
            files.append(file := self.file_of(parts[-1]))
            outcome = AttemptState.FAILED if file in failing else AttemptState.SUCCEEDED
            self.do(finished(parts[-1], outcome, result=json.dumps({"made": made(file)})))
        return sorted(files)

    def last(self, name: str = "convert") -> Run:
        return next(runs_of(self.state, job(self.state, name).uid))

    def missing(self) -> str:
        return self.spec(only_run(self.state, "publish")).problem

    def publishes(self) -> Any:
        """End the step `publish`. Returns the result of convert that it got."""
        results = json.loads(self.spec(only_run(self.state, "publish")).results or "")
        self.ends("publish")
        return results.get("convert")
