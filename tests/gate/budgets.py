"""Adds up the recorded costs of the tests for each command that has a budget."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from tests.gate.chosen_tests import CHOSEN
from tests.gate.cost_file import OVERHEAD, QUICK, SLOW, Cost, is_within
from tests.gate.touched_tests import paths_for

#: The budgets on 2 cores.
README_S_MAX, RUN_S_MAX, CHECK_S_MAX = 5 * 60, 20 * 60, 10 * 60
#: The README's command has at least this share of the cases of the default tier.
QUICK_SHARE_MIN = 0.5
#: The budget of `.ci/check` is for this change, which adds a rule and touches a large file of `tests/e2e`.
CHANGE_OF_CORE = ["peercron/core/apply/members/members.py", "peercron/core/rules.py"]
#: The steps of `.ci/run --all` that have the same overhead as those of `.ci/check`.
STEPS_OF_CHECK = ("lint", "readme", "slow", "wheel")


@dataclass(frozen=True, slots=True)
class Budget:
    command: str
    seconds_max: int
    costs: Sequence[Cost]

    @property
    def seconds(self) -> float:
        return sum(cost.seconds for cost in self.costs)

    def __str__(self) -> str:
        kinds: Counter[str] = Counter()
        for cost in self.costs:
            kinds[cost.kind] += cost.seconds
        parts = ", ".join(f"{kind} {seconds:.0f}" for kind, seconds in kinds.most_common())
        return f"{self.command} takes {self.seconds:.0f} s of {self.seconds_max} s ({parts})"


def budgets_of(costs: Sequence[Cost], chosen: Collection[str] = CHOSEN) -> list[Budget]:
    """Return the budget of each command, with the costs of what the command runs."""
    quick = [cost for cost in costs if cost.kind == QUICK]
    overhead = [cost for cost in costs if cost.kind == OVERHEAD]
    of_chosen = costs_within(costs, chosen)
    of_run = [cost for cost in costs if cost.kind in (OVERHEAD, "lint", QUICK, SLOW) or cost in of_chosen]
    touched = costs_within(costs, paths_for(CHANGE_OF_CORE))
    of_check = [cost for cost in costs if cost.kind == "lint" or cost in touched or cost in quick]
    return [
        Budget("the README's command", README_S_MAX, quick + [cost for cost in overhead if cost.tests == "readme"]),
        Budget(".ci/run", RUN_S_MAX, of_run),
        Budget(".ci/check", CHECK_S_MAX, of_check + [cost for cost in overhead if cost.tests in STEPS_OF_CHECK]),
    ]


def costs_within(costs: Sequence[Cost], tests: Iterable[str]) -> set[Cost]:
    """Return the rows of these tests. A function without a row counts as all that is left of its file."""
    found = set()
    for test in tests:
        own = {cost for cost in costs if is_within(cost.tests, test)}
        found |= own or {cost for cost in costs if cost.tests == test.partition("::")[0]}
    return found


def quick_share(costs: Sequence[Cost]) -> float:
    quick, slow = (sum(cost.cases for cost in costs if cost.kind == kind) for kind in (QUICK, SLOW))
    return quick / (quick + slow)
