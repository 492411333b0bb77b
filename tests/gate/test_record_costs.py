"""The results of `.ci/run --all` become the rows of the file of the costs."""

from tests.gate.cost_file import PATH, Cost, read_costs, write_costs
from tests.gate.record_costs import QUICK_CASE_S_MAX, costs_of
from tests.gate.results import Result

FILE = "tests/core/apply/test_a.py"


def passed(name, seconds, tier="", workers=1):
    return Result(f"{FILE}::{name}", "passed", seconds=seconds, tier=tier, workers=workers)


def rows(*results, chosen=()):
    return {(cost.kind, cost.tests): cost.cases for cost in costs_of({"step": results}, {"step": 0}, chosen)[1:]}


def test_a_function_is_slow_by_the_mean_of_its_cases():
    many = [passed(f"test_many[{n}]", QUICK_CASE_S_MAX * 0.9) for n in range(100)]
    few = [passed("test_few[0]", 0), passed("test_few[1]", QUICK_CASE_S_MAX * 2.1)]
    assert rows(*many, *few) == {("quick", "tests/core"): 100, ("slow", f"{FILE}::test_few"): 2}


def test_a_function_with_the_marker_of_the_default_tier_stays_quick():
    assert rows(passed("test_nodes", 60, "default")) == {("quick", "tests/core"): 1}


def test_a_chosen_function_or_case_has_its_own_row():
    results = [passed(name, 1, "root") for name in ("test_a", "test_ab", "test_b[1]", "test_b[2]")]
    chosen = ["tests/core", f"{FILE}::test_a", f"{FILE}::test_b[2]"]
    assert rows(*results, chosen=chosen) == {("root", FILE): 2, ("root", chosen[1]): 1, ("root", chosen[2]): 1}


def test_the_rows_add_up_to_the_time_of_the_steps_without_repeats():
    first, repeat = passed("test_a", 10, "root", workers=5), passed("test_a", 4, "root")
    costs = costs_of({"root": [first, repeat], "again": [first]}, {"install": 30, "root": 9, "again": 3}, ())
    overhead = [Cost(30, 0, "overhead", "install"), Cost(3, 0, "overhead", "root"), Cost(3, 0, "overhead", "again")]
    assert costs == [*overhead, Cost(2, 1, "root", FILE)]


def test_the_file_keeps_a_case_with_spaces(tmp_path):
    (tmp_path / PATH).parent.mkdir(parents=True)
    write_costs(tmp_path, costs := [Cost(1.5, 2, "root", f"{FILE}::test_a[a  # b]")])
    assert read_costs(tmp_path) == costs
