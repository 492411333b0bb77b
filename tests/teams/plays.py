"""Plays each step of a team in two clusters, with and without the other team, and compares the two.

Ids are indexes of the state. Each step begins at the same index and time in all clusters, so its ids need no
renumbering afterwards, and answers are compared as text.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import fields
from pathlib import Path
from tempfile import TemporaryDirectory

from peercron.core.cluster_state import ClusterState
from tests.teams.cluster import Cluster
from tests.teams.requests import Answer

#: Team -> the end of its namespaces' names. So each namespace of one team is a prefix of one of the other.
TEAMS = {"us": "", "eu": ".eu"}
INDEXES_PER_STEP = 256
#: Only jobs with this in their name may run on members. An administrator defines them.
OF_ADMIN = "of-admin"

#: Route -> the parts of its answers that may differ. These are positions in a sequence of the whole cluster.
POSITIONS = {
    "listRuns": r'(?<="next":")\d+',
    "listHistory": r'"next":"[^"]+"',
    "listApplicationJobs": r'"position":"[^"]*"|"change":\d+',
    **dict.fromkeys(("declareApplicationJob", "withdrawApplicationJob", "claimRun"), r'"change":\d+'),
}
#: Tables whose keys are such positions, and tables whose rows have one.
NUMBERED_KEYS = ("recent_runs", "changes", "answer_keys")
NUMBERED_ROWS = {"application_jobs": r"change=\d+", "deleted_application_jobs": r"\d+"}
STORED = [field.name for field in fields(ClusterState) if not field.metadata.get("transient")]


class Broken(AssertionError):
    """A promise to the teams is broken. Any other error is a fault of the test."""


def promise(holds: object, what: str, *facts: object) -> None:
    if not holds:
        raise Broken("\n  ".join([f"broken: {what}", *(str(fact)[:700] for fact in facts)]))


class Plays:
    def __init__(self, stack: ExitStack) -> None:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        self.both, *others = (stack.enter_context(closing(Cluster(folder / name))) for name in ("both", *TEAMS))
        self.alone, self.clusters = dict(zip(TEAMS, others, strict=True)), (self.both, *others)
        #: True: n2 applies the log only when it asks for that.
        self.lags = False
        #: True: the members reuse each result that they can reuse.
        self.keeps_results = False
        self.log: list[str] = []
        self._team_of_step: list[str] = []
        for cluster in self.clusters:
            cluster.is_due = self._is_due
        self.rest()

    @property
    def step_count(self) -> int:
        return len(self._team_of_step)

    def rest(self) -> None:
        """Let n2 catch up, and let the members forget their results."""
        self.lags = self.keeps_results = False
        self.step("", lambda cluster: None)

    def step(self, team: str, action: Callable[[Cluster], object], route: str = ""):
        """Carry out an action in the clusters that have the team, or in all. Returns its result with both teams."""
        self._team_of_step.append(team)
        results = []
        for cluster in (self.both, self.alone[team]) if team else self.clusters:
            cluster.changes.clear()
            results.append(action(cluster))
        for cluster in self.clusters:
            index = self.step_count * INDEXES_PER_STEP
            cluster.end_step(index, lags=self.lags, keeps_results=self.keeps_results)
        if isinstance(results[0], Answer):
            _compare("a team's answer is the same without the other team", *(_shown(each, route) for each in results))
        reached = [key for key in self.both.ran_on_members if OF_ADMIN not in key]
        promise(not reached, "no attempt of a team reaches a member", reached)
        return results[0]

    def _is_due(self, command) -> bool:
        """Return whether a command of the planner is about the team of this step. A uid is the index of its step."""
        if uid := re.search(r"(?:uid|_id)='([0-9a-f]+)", repr(command)):
            return self._team_of_step[int(uid[1], 16) // INDEXES_PER_STEP] == self._team_of_step[-1]
        return self._team_of_step[-1] == ("eu" if TEAMS["eu"] in repr(command) else "us")

    def wait(self, seconds: int) -> None:
        self.log.append(f"{seconds} s pass")
        for cluster in self.clusters:
            cluster.now_ms += seconds * 1000
        for team in TEAMS:
            self.step(team, Cluster.settle)
        self.step("", Cluster.watch_problems)

    def compare_rows(self) -> None:
        """Check that the cluster of both teams has exactly the rows of the two others."""
        for name in STORED:
            _compare_rows(name, *(_renumbered(name, getattr(cluster.state, name)) for cluster in self.clusters))


def _shown(answer: Answer, route: str) -> str:
    headers = {name: value for name, value in answer.headers.items() if name not in ("Date", "Content-Length")}
    text = re.sub(POSITIONS[route], "…", answer.text) if route in POSITIONS else answer.text
    return f"{answer.status} {text} {headers}"


def _compare(what: str, both: str, alone: str) -> None:
    if both != alone:
        start = max(0, next((n for n, each in enumerate(both) if each != alone[n : n + 1]), len(both)) - 120)
        promise(False, what, f"both:  {both[start:]:.400}", f"alone: {alone[start:]:.400}")


def _renumbered(name: str, table):
    if name in NUMBERED_ROWS:
        return {key: re.sub(NUMBERED_ROWS[name], "…", repr(row)) for key, row in table.items()}
    return Counter(table.values()) if name in NUMBERED_KEYS else table


def _compare_rows(place: str, both, *alone) -> None:
    parts = [each for each in alone if each is not None]
    if parts and all(each == both for each in parts):
        return
    if isinstance(both, dict) and len(parts) == 2:
        for key in {*both, *parts[0], *parts[1]}:
            _compare_rows(f"{place}[{key!r}]", both.get(key), *(each.get(key) for each in parts))
    elif place not in STORED or type(both) is not int or both not in (sum(parts), max(parts)):  # a total, or an index
        for each in parts or [None]:
            _compare(f"a team's rows are the same without the other team: {place}", repr(both), repr(each))
