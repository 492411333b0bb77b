"""Draws orders, their failures and what people do about them. `play` raises `Broken` if the model objects."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random

import pytest

from tests.repairs.cluster import Cluster, cluster_from
from tests.repairs.manual_slots import DAY, HOUR, MINUTE
from tests.repairs.orders.model import STAYS_REPAIRABLE, Order, Orders

#: What begins a flow -> the keys of its first job.
BEGINNINGS = {
    "a call": {"class": "shop:split", "queue": "split", "concurrency": {"per_node": 3}},
    "an item": {"command": ["split"], "queue": "split", "concurrency": {"per_node": 3}},
    "a webhook": {"command": ["split"], "webhook": True, "overlap": "allow"},
    "a request with params": {"command": ["split"], "overlap": "allow"},
}
#: A few later orders push a run, a flow and an entry out of what the cluster keeps of all.
LOW_LIMITS = {"RUNS_KEPT_PER_JOB": 3, "FLOWS_KEPT_PER_JOB": 4, "LEDGER_KEPT_PER_JOB": 12}
#: Action -> its weight.
ACTIONS = {
    "take_orders": 8,
    "take_good_orders": 4,
    "wait": 5,
    "lose_leader": 1,
    "deploy": 1,
    "pause_or_resume": 1,
    "retry_a_flow": 2,
    "retry_parts_alone": 1,
    "cancel_a_repair": 1,
    "dismiss_a_flow": 1,
    "follow_report": 3,
}
ACTIONS_PER_STORY = 16


def play(seed: int) -> Counter[str]:
    """Play the story of a seed, and return how often each situation has occurred."""
    with pytest.MonkeyPatch.context() as patches, story_from(Random(seed), f"seed {seed}") as story:
        for module in [each for path, each in sys.modules.items() if path.startswith("peercron.")]:
            for name in LOW_LIMITS.keys() & vars(module).keys():
                patches.setattr(module, name, LOW_LIMITS[name])
        story.play()
    return +story.model.seen


@contextmanager
def story_from(random: Random, title: str) -> Iterator[Story]:
    with cluster_from("2027-04-28", Orders, title) as cluster:
        yield Story(cluster, random)


class Story:
    def __init__(self, cluster: Cluster, random: Random) -> None:
        self.cluster, self.model, self.random = cluster, cluster.model, random
        self.beginning, self.tables = "", {}

    def play(self) -> None:
        random, self.share = self.random, self.random.choice([0.1, 0.3])
        self.add_jobs(
            random.choice([*BEGINNINGS]),
            overlap=random.choice(["queue_all", "queue_all", "forbid"]),
            in_turn=random.random() < 0.3,
            has_tidy=random.random() < 0.4,
        )
        self.cluster.fate = self.fate
        for action in random.choices([*ACTIONS], [*ACTIONS.values()], k=ACTIONS_PER_STORY):
            getattr(self, action)()
            self.cluster.settle()
            self.check()
        self.repair_everything()

    def fate(self, spec) -> tuple[int, bool]:
        may_fail = spec.job_key != "default/split" or "tidy" not in self.tables  # else tidy would know no order
        return self.random.choice([0, 0, 0, MINUTE]), may_fail and self.random.random() < self.share

    def send(self, method: str, path: str, body=None) -> tuple[int, dict]:
        status, answer = self.cluster.request(method, path, body)
        self.model.note(f"{method} {path} {body or ''}: {answer if status >= 300 else status}")
        return status, answer

    def did(self, what: str) -> None:
        self.model.seen[what] += 1

    def add_jobs(self, beginning: str, *, overlap="queue_all", in_turn=False, has_tidy=False) -> None:
        self.beginning, self.model.takes_items = beginning, "queue" in BEGINNINGS[beginning]
        parts = {"for_each": {"step": "split", "result": "parts", "param": "part"}}
        self.tables = {
            "split": BEGINNINGS[beginning] | ({"flow": {"overlap": "queue_all"}} if in_turn else {}),
            "ship": {"command": ["ship"], "after": ["split"], "overlap": overlap} | parts,
            "bill": {"command": ["bill"], "after": ["ship"], "overlap": overlap},
        }
        if has_tidy:  # it succeeds after a failure, and a repair must not repeat it
            self.tables["tidy"] = {"command": ["tidy"], "after": ["bill"], "require": "all_done", "overlap": "allow"}
        self.model.needs_payload = beginning == "a webhook"
        self.model.steps = [name for name in self.tables if name != "ship"]
        self.cluster.ok("POST", "apply", {"jobs": [{"name": name} | table for name, table in self.tables.items()]})
        self.did(f"{beginning} begins a flow")

    def order(self, parts: int = 3) -> Order:
        order = self.model.new_order(parts)
        if self.model.takes_items:
            self.cluster.ok("POST", "queues/default/split/items", {"payload": {"number": order.number}})
        elif self.beginning == "a webhook":
            self.cluster.ok("POST", "hooks/split", {"number": order.number})
        else:
            self.cluster.ok("POST", "jobs/split:run", {"params": {"number": str(order.number)}})
        return order

    def report(self) -> dict:
        return self.cluster.ok("GET", "report?since=1h")

    def check(self) -> None:
        alerts = [each.subject.partition("/")[2] for each in self.cluster.state.problems.values()]
        self.model.check_report(self.report(), alerts)

    # These methods are the actions of people.

    def take_orders(self) -> None:
        for _ in range(self.random.choice([1, 3, 5])):
            self.order(self.random.randint(1, 3))

    def take_good_orders(self) -> None:
        self.cluster.fate = lambda spec: (0, False)
        for _ in range(self.random.choice([5, 14])):
            self.cluster.wait(self.random.choice([0, 1]))
            self.order(1)
        self.cluster.settle()
        self.cluster.fate = self.fate
        self.model.seen["many successes follow a failure"] += bool(self.model.unrepaired())

    def wait(self) -> None:
        self.cluster.wait(self.random.choice([1, MINUTE, HOUR, 3 * DAY]))

    def lose_leader(self) -> None:
        self.cluster.lose_leader(self.random.choice([0, HOUR]))

    def deploy(self) -> None:
        name = self.random.choice(["ship", "bill"])
        self.tables[name] |= {"command": [name, str(self.random.random())]}
        self.cluster.ok("PUT", f"jobs/{name}", {"name": name} | self.tables[name])
        self.did("deploy")

    def pause_or_resume(self) -> None:
        name = next(iter(self.model.paused), None) or self.random.choice(["ship", "bill"])
        self.model.paused ^= {name}
        self.cluster.ok("POST", f"jobs/{name}:{'pause' if name in self.model.paused else 'resume'}", {})
        self.did("pause a step")

    def any_unrepaired(self) -> Order | None:
        return self.random.choice(self.model.unrepaired() or [None])

    def retry(self, order: Order) -> None:
        status, answer = self.send("POST", f"flows/{order.flow}:retry", {})
        self.model.check(status < 300, STAYS_REPAIRABLE, f"order {order.number}: {answer}")

    def retry_a_flow(self) -> None:
        if order := self.any_unrepaired():
            self.retry(order)
            self.did("retry a flow")

    def retry_parts_alone(self) -> None:
        if self.model.paused:  # its steps would wait for ever
            self.pause_or_resume()
        self.cluster.wait_until_idle()
        if (order := self.any_unrepaired()) and "ship" in order.failed:
            step = self.cluster.ok("GET", f"flows/{order.flow}")["steps"][1]
            if step["state"] == "failed":
                status, answer = self.send("POST", f"runs/{step['run']}:retry", {"failed": True, "alone": True})
                self.model.check(status < 300, STAYS_REPAIRABLE, f"order {order.number}: {answer}")
                self.cluster.wait_until_idle()
                self.did("retry the failed parts alone")

    def cancel_a_repair(self) -> None:
        if (order := self.any_unrepaired()) and order.is_wrong:
            self.retry(order)
            self.send("POST", f"flows/{order.flow}:cancel")
            self.did("cancel a repair")

    def dismiss(self, order: Order) -> None:
        status, answer = self.send("POST", f"flows/{order.flow}:dismiss")
        self.model.check(status < 300, "an unrepaired flow can be dismissed", f"order {order.number}: {answer}")
        order.is_dismissed = True

    def dismiss_a_flow(self) -> None:
        if order := self.any_unrepaired():
            self.cluster.wait(1)
            self.dismiss(order) if order in self.model.unrepaired() else None
            self.did("dismiss a flow")

    def follow_report(self) -> str:
        """Send one of the requests that `report` names, and return its command. Empty: it names none."""
        repairs = [row["repair"] for row in self.report()["troubles"] if "repair" in row]
        repairs = [repair for repair in repairs if repair["kind"] != "look"]
        if not repairs:
            return ""
        repair = self.random.choice(repairs)
        if repair["kind"] == "replay_queue":
            path, body = "queues/default/split:replay", {}
        elif repair["kind"] == "retry_flow":
            path, body = f"flows/{repair['flow']}:retry", {}
        else:
            path = f"runs/{repair.get('run')}:retry"
            body = {"alone": repair.get("alone", False), "failed": repair["kind"] == "retry_failed_parts"}
        status, answer = self.send("POST", path, body)
        self.model.check(status < 300, STAYS_REPAIRABLE, f"{repair['command']}: {answer}")
        self.did(f"follow report: {repair['kind']}")
        return path

    def repair_everything(self) -> None:
        model, cluster = self.model, self.cluster
        model.note("nothing fails any more")
        cluster.fate = lambda spec: (0, False)
        if model.paused:
            self.pause_or_resume()
        cluster.wait(HOUR)
        followed = Counter()
        while path := self.follow_report():
            followed[path] += 1
            model.check(followed[path] <= 2, STAYS_REPAIRABLE, f"again and again: {path}")
            cluster.wait_until_idle()
        self.check()
        model.check(not model.undone(), STAYS_REPAIRABLE, f"report names no repair for {model.undone()}")
