"""The commands of the core's tests give the same results and states as in a release.

    export PEERCRON_TEST_RECORDINGS=$(mktemp -d)
    pytest --tier default tests/core                  # records its commands into that folder
    pytest tests/upgrade/test_recorded_commands.py    # applies them in the wheels of releases, and in this code

This replay finds a change of `apply` that lacks a rule. It reduces the commands to the level of the release, and
compares the result and the whole state after each. Without recordings, it first runs tests/core itself. Without
`--exhaustive`, it shortens the long recordings, and gives older releases only a few short ones.

Each rule from level 5 on is also switched on one level too early. Then the replay must differ, or one of
`early_rules.TESTS` must fail. `python -m tests.upgrade.early_rules` says which check notices each rule.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply import APPLY
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.shared_state import PutKey
from tests.core.builders import cluster, done, refused
from tests.core.recording import VARIABLE, read_recordings, recorded
from tests.upgrade import recorded_commands
from tests.upgrade.early_rules import RELEASES, TESTS, checks_of
from tests.upgrade.recorded_commands import JUDGED_AT_LEVEL, Replay, of_the_gate, recordings_of_core
from tests.upgrade.releases import WITH_WHEEL
from tests.upgrade.rule_switches import CHECKED, Branch

pytestmark = [pytest.mark.processes, pytest.mark.timeout(1_800)]  # a test may have to run tests/core first


def require_equal(replay):
    if found := replay.differences:
        pytest.fail("\n".join([f"{len(found)} recordings differ; does `apply` lack a rule?", *found[:10]]))


@pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.name)
def test_a_release_agrees_and_no_rule_of_the_next_level_could_come_early(release, process_of, shared_folder):
    """One test makes both claims, because the second needs the replay of the first."""
    replay = Replay(process_of(release), of_the_gate(recordings_of_core(shared_folder), release))
    require_equal(replay)
    checks = checks_of([Branch(name) for name, level in CHECKED.items() if level == release.level + 1], replay)
    unnoticed = [branch.rule for branch, check in checks.items() if not check]
    assert unnoticed == [], "add a short test to tests/core, or a test of the old behaviour to `early_rules.TESTS`"


@pytest.mark.parametrize(("test", "level"), JUDGED_AT_LEVEL.items(), ids=range(len(JUDGED_AT_LEVEL)))
def test_the_release_of_a_level_agrees_where_later_ones_were_wrong(test, level, process_of, shared_folder):
    (release,) = (each for each in WITH_WHEEL if each.level == level)
    (recording,) = (each for each in recordings_of_core(shared_folder) if each.test == test)
    require_equal(Replay(process_of(release), [recording]))


@pytest.mark.exhaustive
@pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.name)
def test_a_release_agrees_with_the_long_recordings_too(release, process_of, shared_folder):
    require_equal(Replay(process_of(release), recordings_of_core(shared_folder)))


@pytest.fixture
def recordings(tmp_path):
    with recorded("test_keys", tmp_path):
        state = cluster("a")
        refused(state, RewindTime(2, 1))
        for key in "aba":
            done(state, PutKey("default", key, b"1"))
    return read_recordings(tmp_path)


def other_result(state, verdict):
    return replace(verdict, value=77)


def other_row(state, verdict):
    state.keys["default"]["a"] = replace(state.keys["default"]["a"], value=b"2")  # the next command overwrites it


def other_order(state, verdict):
    state.keys["default"] = dict(reversed(state.keys["default"].items()))


def newer_field(state, verdict):
    state.pause_set_ms = 1


@pytest.mark.parametrize(
    ("change", "field"),
    [
        (other_result, "result.value is 4 in the release, but 77 here"),
        (other_row, "state.keys['default']['a'].value is b'1' in the release, but b'2' here"),
        (other_order, "the order of state.keys['default'] is "),
        (newer_field, "state.pause_set_ms is (absent) in the release, but 1 here"),
    ],
)
def test_a_difference_names_the_test_the_command_and_the_field(recordings, process_of, monkeypatch, change, field):
    process, put_key = process_of(RELEASES[0]), APPLY[PutKey]
    assert Replay(process, recordings).differences == []

    def changed(state, command):
        verdict = put_key(state, command)
        return (command.key == "b" and change(state, verdict)) or verdict

    monkeypatch.setitem(APPLY, PutKey, changed)
    (difference,) = Replay(process, recordings).differences
    assert difference.startswith("test_keys: step 3, PutKey(namespace='default', key='b'")
    assert field in difference


def test_a_rule_that_changes_no_outcome_is_not_noticed(recordings, process_of, monkeypatch):
    monkeypatch.setitem(TESTS, 4, ())
    branch, test = Branch("REPAIRS"), "tests/core/test_older_levels.py"  # both ask for the rule at level 4
    assert checks_of([branch], Replay(process_of(RELEASES[0]), recordings), [test]) == {branch: ""}


@pytest.mark.usefixtures("recordings")
def test_a_nearly_empty_recording_is_refused(tmp_path, monkeypatch):
    monkeypatch.setenv(VARIABLE, str(tmp_path))
    with pytest.raises(AssertionError, match="only 1 tests were recorded"):
        recordings_of_core(tmp_path)


def test_without_recordings_the_tests_are_run_once(tmp_path, monkeypatch):
    monkeypatch.setenv(VARIABLE, str(tmp_path))
    monkeypatch.setattr(recorded_commands, "TESTS_MIN", 1)
    monkeypatch.setattr(recorded_commands, "STEPS_MIN", 1)
    for path in ("tests/core/test_older_levels.py", "missing"):
        monkeypatch.setattr(recorded_commands, "RECORDED_TESTS", path)
        assert recordings_of_core(tmp_path)[0].test.startswith("tests/core/test_older_levels.py::")
