"""Gives the steps of a flow their results, and checks each element from the list to the step after the parts.

Each attempt of `list` leaves elements of its own, and the result of a part names its element and its token. So a result
at a wrong position, of an older list or of a lost attempt never looks right.
"""

from __future__ import annotations

import json
from collections import Counter

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import AttemptFinished
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.queries.runs.lookups import find_run
from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.control.log_model import LogModel
from tests.sim.nodes.guardian import AttemptRecord

LIST, CONVERT, PUBLISH = "default/list", "default/convert", "default/publish"
#: An element: the token of the attempt that has listed it, and its position.
Element = tuple[int, int]


class PartWatch:
    def __init__(self, cluster: Cluster, log: LogModel, tally: Counter[str]) -> None:
        self._cluster, self._log, self._tally = cluster, log, tally
        #: The lengths from which each list draws its own.
        self.lengths: tuple[int, ...] = (0, 1, 3, 4, 5, 7)
        self._lists: dict[int, list[object]] = {}
        #: Token -> a part that has started.
        self._parts: dict[int, tuple[Element, AttemptRecord]] = {}
        #: Element -> the attempt whose success the log has accepted.
        self._successes: dict[Element, AttemptRecord] = {}
        #: Id of a live run of `convert` -> the token of its list.
        self._live: dict[str, int] = {}
        #: Token of a list -> what its last run of `convert` must pass on. None: nothing, because that run has failed.
        self._results: dict[int, list[object] | None] = {}

    def began(self, ran: AttemptRecord) -> None:
        if ran.job_key == LIST:
            names = [f"f{ran.token}-{n}" for n in range(self._cluster.rng.choice(self.lengths))]
            files = [self._cluster.rng.choice((name, f"{name} ü/*", {"name": name}, "twin")) for name in names]
            self._lists[ran.token] = files
            ran.result = json.dumps({"files": files, "token": ran.token})
        elif ran.job_key == CONVERT:
            self._begin_part(ran)
        elif ran.job_key == PUBLISH:
            self._check_results(ran)

    def follow(self, state: ClusterState, done: object) -> None:
        if isinstance(done, AttemptFinished) and done.outcome is AttemptState.SUCCEEDED and done.token in self._parts:
            element, ran = self._parts[done.token]
            if (first := self._successes.setdefault(element, ran)) is not ran:
                self._cluster.violation("element repeated", f"{ran} has succeeded after {first}")
        for run_id in [run_id for run_id in self._live if run_id not in state.runs]:
            self._check_outcomes(find_run(state, run_id), self._live.pop(run_id))

    def _begin_part(self, ran: AttemptRecord) -> None:
        run, text = self._log.grants[ran.token].run, ran.variables.get("PEERCRON_PARAM_FILE", "")
        if run.parent not in self._live:
            self._live[run.parent] = json.loads(ran.results)["list"]["token"]
        token = self._live[run.parent]
        files = self._lists[token]
        if files[ran.shard : ran.shard + 1] != [json.loads(text) if text.startswith("{") else text]:
            self._cluster.violation("wrong element", f"{ran} got {text!r} of {files}")
        if first := self._successes.get((token, ran.shard)):
            self._cluster.violation("element repeated", f"{ran} has started after the success of {first}")
        self._parts[ran.token] = (token, ran.shard), ran
        if self._cluster.rng.random() < 0.9:
            ran.result = json.dumps({"of": text, "token": ran.token})

    def _check_outcomes(self, run: Run, token: int) -> None:
        successes = [self._successes.get((token, n)) for n in range(len(self._lists[token]))]
        recorded = sorted((shard.n, shard.state is RunState.SUCCEEDED) for shard in run.ended)
        if recorded != [(n, ran is not None) for n, ran in enumerate(successes)]:
            self._cluster.violation("wrong outcomes", f"{run.id} has {recorded}, but the successes are {successes}")
        self._tally["outcomes_of_elements"] += len(recorded)
        self._tally["repaired_lists"] += token in self._results
        results = [json.loads(ran.result) if ran and ran.result else None for ran in successes]
        self._results[token] = results if run.state is RunState.SUCCEEDED else None

    def _check_results(self, ran: AttemptRecord) -> None:
        results = json.loads(ran.results)
        if "list" not in results:
            return
        token, parts = results["list"]["token"], results.get("convert", {}).get("parts")
        if token not in self._results and self._lists[token] and parts is None:
            return  # no command of a part could be started
        expected = self._results.get(token, [None] * len(self._lists[token]))
        self._tally["lists_of_results"] += parts is not None
        if parts != expected:
            self._cluster.violation("wrong results", f"{ran} got {parts} instead of {expected}")
