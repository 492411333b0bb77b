"""The recorded costs of the tests fit the budgets, and the gate's choice has what it must. Nothing is measured here."""

import re
from pathlib import Path

import pytest

from tests.gate.budgets import QUICK_SHARE_MIN, budgets_of, quick_share
from tests.gate.chosen_tests import CHOSEN, LAST_RELEASE, PROMISES
from tests.gate.cost_file import Cost, is_within, read_costs
from tests.gate.report import ROOT
from tests.style.docs_pages import PAGES
from tests.style.project_tools import run
from tests.upgrade.releases import WITH_WHEEL

pytestmark = pytest.mark.lint

COSTS = read_costs(ROOT)
REAL_TIERS = ("processes", "root", "browser")
ADVICE = 'see "The budgets" in docs/testing.md'


def outgrown(costs, chosen=CHOSEN):
    return [budget for budget in budgets_of(costs, chosen) if budget.seconds > budget.seconds_max]


def collected(*arguments):
    done = run("pytest", "--collect-only", "-q", "-p", "no:cacheprovider", *arguments)
    assert done.returncode == 0, done.stdout[-2_000:] + done.stderr
    return [line for line in done.stdout.splitlines() if "::" in line]


def test_each_command_is_within_its_budget():
    assert not (found := outgrown(COSTS)), "\n".join([*map(str, found), ADVICE])


@pytest.mark.parametrize(
    ("cost", "commands"),
    [
        (Cost(301, 1, "quick", "tests/cli"), ["the README's command"]),
        (Cost(301, 0, "overhead", "readme"), ["the README's command"]),
        (Cost(601, 1, "slow", "tests/core/test_a.py::test_a"), [".ci/check"]),
        (Cost(1_201, 1, "slow", "tests/sim/test_a.py::test_a"), [".ci/run"]),
        (Cost(1_201, 1, "lint", "tests/style/test_a.py"), [".ci/run", ".ci/check"]),
        (Cost(1_201, 1, "root", "tests/chosen/test_a.py"), [".ci/run"]),
        (Cost(1_201, 1, "root", "tests/test_b.py"), [".ci/run"]),  # its chosen function has no row yet
        (Cost(9_999, 1, "root", "tests/test_c.py"), []),
        (Cost(9_999, 1, "root", "tests/chosen_not/test_a.py"), []),
    ],
)
def test_the_command_and_the_kind_that_have_outgrown_a_budget_are_named(cost, commands):
    chosen = ["tests/chosen", "tests/test_b.py::test_b", "tests/test_c.py::test_c"]
    found = outgrown([cost, Cost(0, 1, "root", "tests/test_c.py::test_c")], chosen)
    assert [budget.command for budget in found] == commands
    assert all(f"({cost.kind} {cost.seconds}" in str(budget) for budget in found)


def test_the_command_of_the_readme_has_half_of_the_default_tier():
    assert quick_share(COSTS) >= QUICK_SHARE_MIN, ADVICE


def test_the_command_of_the_readme_kills_the_leader_of_three_real_nodes():
    test = "tests/e2e/test_cluster.py::test_killing_the_leader_under_load_loses_no_acknowledged_write"
    assert test in collected("--tier=default", "-m", "not slow", "tests/e2e/test_cluster.py")


def test_each_promise_of_the_manual_has_chosen_tests():
    table = PAGES["docs/guarantees.md"].partition("| promise | condition |\n|---|---|\n")[2].partition("\n\n")[0]
    assert re.findall(r"^\| (.*?) \|", table, re.MULTILINE) == [promise for promise, tests in PROMISES.items() if tests]


def test_the_table_of_commands_states_these_budgets():
    table = PAGES["docs/testing.md"].partition("| when |")[2].partition("\n\n")[0]
    stated = sorted(int(minutes) * 60 for minutes in re.findall(r"up to (\d+) min", table))
    assert stated == sorted(budget.seconds_max for budget in budgets_of(()))


def test_the_chosen_tests_use_the_last_release():
    assert WITH_WHEEL[-1].name == LAST_RELEASE


def test_each_chosen_test_exists_and_each_folder_has_one_in_each_of_its_tiers(tmp_path):
    tests = collected(f"--list-files={tmp_path}", *CHOSEN)
    assert [chosen for chosen in CHOSEN if not any(is_within(test, chosen) for test in tests)] == []

    def folder_of(test):
        return Path(test.partition("::")[0]).parent.as_posix()

    lists = {tier: "".join(path.read_text() for path in tmp_path.glob(f"{tier}*")) for tier in REAL_TIERS}
    have = {(tier, folder_of(test)) for tier, listed in lists.items() for test in listed.splitlines()}
    need = {(cost.kind, folder_of(cost.tests)) for cost in COSTS if cost.kind in REAL_TIERS}
    lacking = sorted((tier, folder) for tier, folder in need - have if (ROOT / folder).exists())
    assert lacking == [], "add a test of each to tests/gate/chosen_tests.py"
