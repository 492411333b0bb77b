"""The model of flows that no schedule begins. Each flow ships the parts of one order, and then bills it.

1. Such a flow stays a problem until it is repaired or dismissed. No other flow makes up for it.
2. Successes never push it out: its repair stays possible, and repeats no success.
"""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import dataclass, field

from tests.repairs.model import Judge

STAYS_A_PROBLEM = "an unrepaired flow stays a problem"
STAYS_REPAIRABLE = "an unrepaired flow can be repaired"
NOTHING_ELSE = "a repaired or dismissed flow is no problem"
ONCE = "no success is repeated"


@dataclass
class Order:
    number: int
    parts: list[str]
    #: The flow in which `split` has run last. A queue repeats a failed item in a new flow.
    flow: str = ""
    #: The steps and the parts that have succeeded.
    done: Counter[str] = field(default_factory=Counter)
    #: The steps that have failed, and have not succeeded since.
    failed: set[str] = field(default_factory=set)
    #: A step has failed or was skipped, and no pause was the cause.
    is_wrong: bool = False
    is_dismissed: bool = False


class Orders(Judge):
    def __init__(self, now: int) -> None:
        super().__init__(now)
        self.orders: dict[int, Order] = {}
        #: The steps that each order needs, besides its parts.
        self.steps: list[str] = []
        self.takes_items = self.needs_payload = False
        self.paused: set[str] = set()
        #: Id of a live run -> its flow.
        self.live: dict[str, str] = {}
        self._of_flow: dict[str, Order] = {}
        self._of_run: dict[str, Order] = {}
        self._begun: Counter[int] = Counter()

    def new_order(self, parts: int) -> Order:
        number = len(self.orders) + 1
        self.orders[number] = Order(number, [f"{number}-{part}" for part in range(parts)])
        return self.orders[number]

    def order_of(self, spec) -> Order:
        """Return the order that an attempt sees in its input."""
        if spec.job_key != "default/split":
            split = json.loads(spec.results).get("split")
            self.check(split, STAYS_REPAIRABLE, f"{spec.run_id} has lost the result of split")
            return self.orders[split["order"]]
        given = (
            spec.env.get("PEERCRON_ITEM") or spec.payload or json.dumps({} if self.needs_payload else dict(spec.params))
        )
        self.check("number" in json.loads(given), STAYS_REPAIRABLE, f"{spec.run_id} has lost its input")
        return self.orders[int(json.loads(given)["number"])]

    def work_of(self, spec) -> str:
        """Return the part that an attempt ships, or else the name of its step."""
        return spec.env.get("PEERCRON_PARAM_PART") or spec.job_key.partition("/")[2]

    def observe(self, state, rows) -> None:
        self.live = {run.id: run.flow for run in state.runs.values() if not run.parent}
        for row in rows:
            name = row.job_key.partition("/")[2]
            order = self._of_run.get(row.run_id) or self._of_flow.get(row.flow)
            self.note(f"    {name} {row.run_id} of order {order and order.number}: {row.outcome} {row.reason}")
            if order is None or (name == "split" and self.takes_items):
                continue
            if row.outcome == "succeeded":
                order.failed.discard(name)
            elif row.outcome == "failed":
                order.failed.add(name)
                order.is_wrong = True
                self.seen[f"{name} fails"] += 1
            elif '["overlap' in row.reason:
                order.is_wrong = True
                self.seen["overlap skips a step"] += 1

    def attempt_begins(self, run_id: str, spec) -> None:
        order, work = self.order_of(spec), self.work_of(spec)
        self._of_run[run_id] = order
        if work == "split" and self.live[run_id] != "-":
            order.flow = self.live[run_id]
            self._of_flow[order.flow] = order
            self._begun[spec.slot_ms] += 1
            self.seen["three flows begin in one instant"] += self._begun[spec.slot_ms] == 3
        self.check(self.live[run_id] in (order.flow, "-"), "no step sees another order", f"{run_id}: {order}")
        self.check(not order.done[work], ONCE, f"{work} of order {order.number} runs again as {run_id}")
        if work == "bill":
            shipped = json.loads(spec.results).get("ship")
            wanted = {"parts": [{"shipped": part} for part in order.parts]}
            self.check(shipped == wanted, STAYS_REPAIRABLE, f"bill of order {order.number} gets {shipped}")

    def attempt_succeeds(self, run_id: str, spec) -> str:
        order, work = self.order_of(spec), self.work_of(spec)
        order.done[work] += 1
        self.check(order.done[work] == 1, ONCE, f"{work} of order {order.number} has succeeded twice")
        return json.dumps({"order": order.number, "parts": order.parts} if work == "split" else {"shipped": work})

    def is_complete(self, order: Order) -> bool:
        return all(order.done[work] for work in (*self.steps, *order.parts))

    def undone(self) -> list[Order]:
        """Return the orders that nobody has dismissed, and that lack a step or a part."""
        return [order for order in self.orders.values() if not (order.is_dismissed or self.is_complete(order))]

    def unrepaired(self) -> list[Order]:
        """Return the undone orders whose flow has ended. The queue repeats an item whose first step has failed."""
        ended = [order for order in self.undone() if order.flow and order.flow not in self.live.values()]
        return [order for order in ended if order.done["split"] or not self.takes_items]

    def check_report(self, report: dict, alerts: list[str]) -> None:
        """`alerts`: the names of the jobs that have an open alert."""
        wrong = [row for row in report["troubles"] if row["wrong"] and row["what"] in ("failed", "flow", "unfinished")]
        unrepaired = [order for order in self.unrepaired() if order.is_wrong]
        self.check(not unrepaired or (wrong and report["wrong"]), STAYS_A_PROBLEM, f"{unrepaired}: {report}")
        for name, count in Counter(name for order in unrepaired for name in order.failed).items():
            named = [row["count"] for row in wrong if (row["what"], row["name"]) == ("failed", f"default/{name}")]
            self.check(sum(named) >= count, STAYS_A_PROBLEM, f"{name} has failed for {count} orders: {wrong}")
            self.check(name in alerts, STAYS_A_PROBLEM, f"{name} has had its all-clear")
        if not self.undone() and not self.live:
            self.check(not wrong, NOTHING_ELSE, wrong)
