"""`.ci/check` finds the tests of what a change touches."""

import pytest

from tests.gate import touched_tests
from tests.gate.chosen_tests import REPLAY
from tests.gate.cost_file import is_within


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ([], []),
        (["LICENSE", "tests/cli/test_deleted.py", "peercron/deleted/a.py"], []),
        (["peercron/execution/guardian/deleted.py"], ["tests/execution"]),
        (["peercron/dashboard/index.html", "tests/dashboard/test_home.py"], ["tests/dashboard"]),
        (["peercron/units.py", "tests/e2e/test_locks.py"], ["tests/e2e/test_locks.py", "tests/test_units.py"]),
        (
            ["tests/gate/touched_tests.py"],
            [f"tests/gate/test_{name}.py" for name in ("budgets", "record_costs", "touched_tests")],
        ),
        (["tests/upgrade/conftest.py", "tests/dashboard/layout.js"], ["tests/dashboard", "tests/upgrade"]),
        ([".ci/run"], ["tests/gate", "tests/style/test_scripts.py"]),
    ],
)
def test_a_file_leads_to_its_tests(changed, expected):
    of_source = touched_tests.OF_ALL_SOURCE if any(path.startswith("peercron/") for path in changed) else []
    assert touched_tests.paths_for(changed) == sorted([*expected, *of_source])


@pytest.mark.parametrize(
    ("changed", "test"),
    [
        ("peercron/core/rules.py", "tests/upgrade/test_recorded_commands.py"),
        ("peercron/node/replication/state_comparison.py", "tests/e2e/test_state_comparison.py"),
        ("peercron/contrib/django/backend.py", "tests/style/test_import_cycles.py"),
        ("peercron/formats/jobspec/schema.py", "tests/http_api/openapi/test_openapi.py"),
        ("tests/dashboard/chromium.py", "tests/dashboard/test_cluster.py"),
    ],
)
def test_a_file_also_leads_to_tests_that_do_not_import_it(changed, test):
    assert test in touched_tests.paths_for([changed])


@pytest.mark.parametrize(
    "changed", ["peercron/core/apply/runs/attempts.py", "peercron/core/rules.py", "peercron/core/a.py"]
)
def test_each_change_of_the_core_gets_the_replay_and_real_nodes(changed):
    paths = touched_tests.paths_for([changed])
    assert sum(is_within(REPLAY, path) for path in paths) == 1
    assert any(path.startswith("tests/e2e/") for path in paths)


def test_each_package_has_tests_and_each_further_path_exists():
    root = touched_tests.ROOT
    paths = [f"tests/{path.parent.name}" for path in root.glob("peercron/*/__init__.py")]
    paths += [path for folder, tests in touched_tests.FURTHER.items() for path in (folder, *tests)]
    paths = [path.partition("::")[0] for path in paths]
    assert [path for path in paths if not (root / path).exists()] == []
