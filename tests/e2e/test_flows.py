"""Each flow keeps its own params when flows overlap and fail, jobs are paused and edited, and leaders die."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.e2e.processes import Cluster, cluster_in, wait_for

#: Each case has its own jobs: extract → clean_a, clean_b → load. All cases run at the same time.
CASES = ("mix", "late", "pause", "edit", "fill")
YEARS = {"from": "2023-01-01T00:00:00Z", "to": "2025-06-01T00:00:00Z"}


class Night:
    """The jobs of one of the CASES, which form a nightly flow.

    `run` starts the flow for one night. The flow gets the name of the night, such as "mon", as the param `night`.

    For each night, a test can create the files `hold` and `fail`; see `path`. They control the job clean_a in the flow
    of this night: the job does not end while `hold` exists, and then fails if `fail` exists.
    """

    def __init__(self, cluster: Cluster, folder: Path, case: str) -> None:
        self._cluster, self._folder, self._case = cluster, folder, case

    def jobs(self) -> list[dict[str, Any]]:
        hold, fail = self.path("hold", "$PEERCRON_PARAM_NIGHT"), self.path("fail", "$PEERCRON_PARAM_NIGHT")
        step = {"shell": "true"}
        return [
            {"name": self.name("extract"), "schedule": "0 0 1 1 *", "shell": "true"},
            step | {"name": self.name("clean_a"), "after": [self.name("extract")]}
            | {"shell": f"while test -e {hold}; do sleep 0.05; done; test ! -e {fail}"},
            step | {"name": self.name("clean_b"), "after": [self.name("extract")]},
            step | {"name": self.name("load"), "after": [self.name("clean_a"), self.name("clean_b")]},
        ]  # fmt: skip

    def name(self, step: str) -> str:
        return f"{self._case}-{step}"

    def path(self, what: str, night: str) -> Path:
        return self._folder / f"{what}-{self._case}-{night}"

    def run(self, night: str, *files: str) -> None:
        """Start the flow for this night. Before that, create the files named in `files` (`hold`, `fail`)."""
        for what in files:
            self.path(what, night).touch()
        self.act("extract", "run", {"params": {"night": night}})

    def act(self, step: str, action: str, body: Any = None) -> None:
        self._cluster.request("POST", f"/v1/jobs/{self.name(step)}:{action}", body or {})

    def retry(self) -> None:
        """Retry the newest flow."""
        self._cluster.request("POST", f"/v1/flows/{self.flows()[-1]['id']}:retry", {})

    def flows(self) -> list[dict[str, Any]]:
        """Return the flows, the oldest first."""
        found: list[dict[str, Any]] = self._cluster.request("GET", f"/v1/flows?job={self.name('extract')}")["flows"]
        return found[::-1]

    def wait_for(self, step: str, state: str, count: int = 1) -> None:
        """Wait until this step has this state in `count` flows."""

        def reached() -> bool:
            states = [each["state"] for flow in self.flows() for each in flow["steps"] if each["job"].endswith(step)]
            return states.count(state) >= count

        wait_for(reached, f"{count} times {self.name(step)} {state}")

    def states(self) -> list[str]:
        """Wait until all flows have ended, and return their states.

        Fails if a `load` began before an earlier step of its flow had ended.
        """
        wait_for(lambda: all(flow["finished_at"] for flow in self.flows()), f"the end of all flows of {self._case}")
        for flow in self.flows():
            *before, load = flow["steps"]
            assert load["started_at"] is None or load["started_at"] >= max(step["finished_at"] for step in before), flow
        return [flow["state"] for flow in self.flows()]

    def loads(self) -> list[str]:
        """Return the param `night` of each run of the job `load`, the oldest first.

        The runs of a backfill do not have this param. For them, the list has the years of their slots.
        """
        return [run["params"].get("night", run["scheduled_for"][:4]) for run in self._cluster.runs(self.name("load"))][
            ::-1
        ]


def test_overlapping_flows_keep_their_own_params_when_leaders_die(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        mix, late, pause, edit, fill = nights = [Night(cluster, tmp_path, case) for case in CASES]
        cluster.request("POST", "/v1/apply", {"jobs": [job for night in nights for job in night.jobs()]})

        mix.run("mon", "hold")
        late.run("mon", "fail")
        pause.act("clean_b", "pause")
        pause.run("mon")
        edit.run("mon", "hold")
        fill.act("extract", "backfill", YEARS)
        mix.wait_for("clean_b", "succeeded")
        mix.run("tue")
        late.wait_for("load", "skipped")
        pause.wait_for("clean_b", "queued")
        edit.wait_for("clean_b", "succeeded")
        _replace_leader(cluster)

        late.path("fail", "mon").unlink()
        late.retry()
        late.wait_for("load", "succeeded")
        late.run("tue", "hold")
        pause.act("clean_b", "resume")
        pause.run("tue", "hold")
        load = edit.jobs()[-1]
        cluster.add_job(load | {"after": load["after"][::-1]})
        for night in (late, pause):
            night.wait_for("clean_b", "succeeded", 2)
        _replace_leader(cluster)

        for held in tmp_path.glob("hold-*"):
            held.unlink()
        assert (mix.states(), mix.loads()) == (["succeeded"] * 2, ["mon", "tue"])
        assert (late.states(), late.loads()) == (["succeeded"] * 2, ["mon", "tue"])
        assert (pause.states(), pause.loads()) == (["succeeded"] * 2, ["mon", "tue"])
        assert (edit.states(), edit.loads()) == (["succeeded"], ["mon"])
        assert (fill.states(), fill.loads()) == (["succeeded"] * 3, ["2023", "2024", "2025"])


def _replace_leader(cluster: Cluster) -> None:
    """Kill the leader, and restart it when another node has become the leader."""
    leader = cluster.leader()
    leader.kill()
    assert cluster.leader() is not leader
    leader.spawn()
