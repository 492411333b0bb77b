"""Draws bursts of work against jobs and flows with default keys. `play` raises `Broken` if the model objects."""

from __future__ import annotations

import os
import shlex
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from random import Random

import pytest

from tests.accepted_work.cluster import WATCHER, Nodes
from tests.accepted_work.model import (
    ITEM_BYTES,
    ONLY_AT_LIMITS,
    PARAMS_BYTES,
    QUEUED,
    REPAIRABLE,
    RESULT_BYTES,
    WITH_PARAMS,
    AcceptedWork,
    Work,
    compact,
)
from tests.repairs.cluster import NODES, cluster_from
from tests.repairs.manual_slots import HOUR, MINUTE

SOURCES = ("call", "item", "event", "webhook", "request", "file", "at")
#: The limits of docs/retries.md. Most stories have low ones, which short bursts reach.
LIMITS = {"QUEUED_SLOTS_MAX": 100, "LIVE_RUNS_PER_JOB_MAX": 256, "LIVE_FLOWS_PER_JOB_MAX": 256}
LOW_LIMITS = {"QUEUED_SLOTS_MAX": 4, "LIVE_RUNS_PER_JOB_MAX": 9, "LIVE_FLOWS_PER_JOB_MAX": 9}
#: Every so many stories, one has the real limits.
REAL_LIMITS_EVERY = 25
#: Action -> its weight.
ACTIONS = {"burst": 9, "wait": 4, "pause_a_job": 2, "pause_the_cluster": 1, "resume": 3, "stop": 3, "lose_leader": 1}
ACTIONS_PER_STORY = 14


def play(seed: int) -> Counter[str]:
    """Play the story of a seed, and return how often each situation has occurred."""
    limits = LOW_LIMITS if (seed + 1) % REAL_LIMITS_EVERY else LIMITS
    with pytest.MonkeyPatch.context() as patches, story_from(Random(seed), f"seed {seed}", limits) as story:
        for module in [each for path, each in sys.modules.items() if path.startswith("peercron.")]:
            for name in limits.keys() & vars(module).keys():
                patches.setattr(module, name, limits[name])
        story.play()
    return +story.model.seen


@contextmanager
def story_from(random: Random, title: str, limits: dict[str, int] = LIMITS) -> Iterator[Story]:
    with cluster_from("2027-04-28", AcceptedWork, title, Nodes) as cluster:
        yield Story(cluster, random, limits)


class Story:
    def __init__(self, cluster: Nodes, random: Random, limits: dict[str, int]) -> None:
        self.cluster, self.model, self.random, self.limits = cluster, cluster.model, random, limits
        #: Source -> its jobs.
        self.chains: dict[str, list[str]] = {}
        #: The paths that end the pauses.
        self.pauses: set[str] = set()
        #: The share of the attempts that fail, and of the values that are at a limit or beyond it.
        self.failing = self.large = 0.0

    def play(self) -> None:
        random = self.random
        self.failing, self.large = random.choice([0, 0, 0.1]), random.choice([0, 0.3])
        takes = random.choice([[0, 1_000], [1_000, 5 * MINUTE], [5 * MINUTE]])
        self.cluster.fate = lambda spec: (random.choice(takes), random.random() < self.failing)
        for source in random.sample(SOURCES, random.choice([1, 2, 3])):
            self.add_jobs(source, steps=random.choice([0, 1, 2]))
        for action in random.choices([*ACTIONS], [*ACTIONS.values()], k=ACTIONS_PER_STORY):
            getattr(self, action)()
            self.cluster.settle()
        self.finish()

    def did(self, what: str) -> None:
        self.model.seen[what] += 1
        self.model.note(what)

    def add_jobs(self, source: str, *, steps: int) -> None:
        due = datetime.fromtimestamp(self.model.now // 1_000 + self.random.choice([2, 90, 900]), UTC)
        first = {
            "call": {"class": "shop:order", "queue": "call"},
            "item": {"queue": "item"},
            "event": {"on": {"event": "ordered"}},
            "webhook": {"webhook": True},
            "file": {"on": {"file": str(self.model.path)}, "nodes": [WATCHER]},
            "at": {"at": due.isoformat()},
        }.get(source, {})
        names = self.chains[source] = [source, *[f"{source}_{step}" for step in ("ship", "bill")[:steps]]]
        tables = [first, *({"after": [name]} for name in names[:-1])]
        for name, table in zip(names, tables, strict=True):
            table.update({"name": name} | ({} if "class" in table else {"command": [name]}))
            if source in WITH_PARAMS and name != "call":
                table["params"] = {"number": "0", "text": "the default"}
        self.cluster.ok("POST", "apply", {"jobs": tables})
        self.did(f"{source} {'begins a flow' if steps else 'alone'}")
        if source == "at":
            self.model.new_work(names)
        if source == "file":
            self.cluster.watch_file(5)

    def send(self, source: str, *, beyond: int | None = None, result_beyond: int | None = None) -> Work:
        """Send one piece of work. Its input and one result exceed their limits by so many bytes. None: it is small."""
        model, jobs = self.model, self.chains[source]
        unfinished = sum(each.source == source for each in model.undone())
        work = model.new_work(jobs, text="x", has_one_run=source == "call" and self.random.random() < 0.5)
        if result_beyond is not None:
            work.result_bytes[self.random.choice(jobs[:-1] or jobs)] = RESULT_BYTES + result_beyond
        if source == "file":
            self._upload(work)
            return work
        if beyond is not None:
            empty = compact({"number": work.number, "text": ""}) if source in QUEUED else f"number{work.number}text"
            work.text = "x" * ((ITEM_BYTES if source in QUEUED else PARAMS_BYTES) - len(empty) + beyond)
        status, answer = self._request(work)
        model.note(f"{work}: {status} {answer!s:.200}")
        is_too_large = beyond is not None and beyond > 0
        if status >= 300:
            work.is_refused = True
            is_full = source not in QUEUED and unfinished >= self.limits["QUEUED_SLOTS_MAX"]
            is_paused = source == "webhook" and self.pauses & {"cluster", "jobs/webhook"}
            model.check(is_too_large or is_full or is_paused, ONLY_AT_LIMITS, f"{work}: {answer}")
            model.check(not work.begun, ONLY_AT_LIMITS, work)
            model.seen[
                f"{source} is refused as {'too large' if is_too_large else 'paused' if is_paused else 'busy'}"
            ] += 1
        elif beyond is not None:
            model.seen[f"{source} at its limit is accepted"] += 1
        return work

    def _request(self, work: Work) -> tuple[int, dict]:
        fields, params = {"number": work.number, "text": work.text}, {"number": str(work.number), "text": work.text}
        if work.source in QUEUED:
            headers = {"Peercron-Call": "1", "Peercron-Callee": "shop:order"} if work.source == "call" else {}
            headers |= {"Peercron-One-Run": "1"} if work.has_one_run else {}
            return self.cluster.request("POST", f"queues/default/{work.source}/items", {"payload": fields}, headers)
        if work.source == "webhook":
            return self.cluster.request("POST", "hooks/webhook", fields)
        path = "events/ordered" if work.source == "event" else "jobs/request:run"
        return self.cluster.request("POST", path, {"params": params})

    def _upload(self, work: Work) -> None:
        """Write a file in parts. Like a real sender, it leaves an earlier file alone until the job has taken that."""
        path, cluster = self.model.path, self.cluster
        for _ in range(3):
            if path.exists():
                cluster.watch_file(8)
                cluster.wait(2 * MINUTE * path.exists())
        if work.is_refused or path.exists():
            work.is_refused = True
            return
        parts = [f"{work.number}\n", *["row\n"] * self.random.randint(1, 4)]
        work.text = "".join(parts[1:])
        self.model.seen["a file comes during a run"] += any(
            run.job_key == "default/file" for run in self.model.live.values()
        )
        for part in parts:
            with path.open("a") as file:
                file.write(part)
            os.utime(path, ns=(self.model.now * 10**6,) * 2)
            cluster.watch_file(self.random.choice([0, 1, 3]))
        self.model.note(f"{work} is uploaded")
        cluster.watch_file(self.random.choice([0, 8]))

    # These methods are the actions of people.

    def burst(self) -> None:
        random, source = self.random, self.random.choice([*self.chains])
        most = self.limits[random.choice(["QUEUED_SLOTS_MAX", "LIVE_FLOWS_PER_JOB_MAX"])]
        size = 0 if source == "at" else random.choice([1, 3] if source == "file" else [1, 3, 3, most + 1, most + 3])
        for _ in range(size):
            self.send(source, beyond=self._excess(size), result_beyond=self._excess(size))
            self.cluster.wait(random.choice([0, 0, 1]))

    def _excess(self, burst_size: int) -> int | None:
        is_large = self.random.random() < self.large / max(1, burst_size / 10)
        return self.random.choice([0, 1, 40_000]) if is_large else None

    def wait(self) -> None:
        self.cluster.wait(self.random.choice([1_000, MINUTE, HOUR]))

    def pause_a_job(self) -> None:
        names = [name for names in self.chains.values() for name in names]
        self.pause(f"jobs/{self.random.choice(names)}")

    def pause_the_cluster(self) -> None:
        self.pause("cluster")

    def pause(self, path: str) -> None:
        self.cluster.ok("POST", f"{path}:pause", {})
        self.pauses.add(path)
        self.did("pause the cluster" if path == "cluster" else "pause a step" if "_" in path else "pause a first job")

    def resume(self) -> None:
        for path in sorted(self.pauses):
            self.cluster.ok("POST", f"{path}:resume", {})
            self.model.note(f"resume {path}")
        self.pauses.clear()

    def stop(self) -> None:
        name, away_ms = self.random.choice(NODES), self.random.choice([0, 10 * MINUTE])
        self.model.note(f"{name} stops for {away_ms} ms")
        self.model.seen["a stop ends an attempt"] += self.cluster.stop_node(name, waits_ms=MINUTE, away_ms=away_ms)

    def lose_leader(self) -> None:
        self.cluster.lose_leader(self.random.choice([0, 10 * MINUTE]))
        self.did("the leader changes")

    def finish(self) -> None:
        """Let the cluster come to rest, and check its report. Then mend the jobs, and follow the report."""
        model = self.model
        self.resume()
        self.cluster.watch_file(10 * ("file" in self.chains))
        model.check_report(self._report_at_rest())
        model.is_repairing, self.cluster.fate = True, lambda spec: (0, False)
        for _ in range(3 * len(model.work)):
            troubles = self._report_at_rest()["troubles"]
            repairs = [row["repair"] for row in troubles if row.get("repair", {}).get("kind", "look") != "look"]
            if not (repairs and model.undone()):
                break
            entered = self.cluster.enter(*shlex.split(repairs[0]["command"])[1:])
            model.note(f"{repairs[0]['command']}: {entered.output}")
            model.seen[f"repair: {repairs[0]['kind']}"] += 1
        model.check(not model.owed(), REPAIRABLE, f"{model.owed()}: {self._report_at_rest()['troubles']}")

    def _report_at_rest(self) -> dict:
        for _ in range(100):
            self.cluster.wait(HOUR)
            if not self.model.live and not any(self.cluster.state.items.get(f"default/{name}") for name in QUEUED):
                break
            self.cluster.wait(4 * HOUR)
        return self.cluster.ok("GET", f"report?since={(self.model.now - self.model.start) // HOUR + 1}h")
