"""Switches rules on one level too early, and says which check of behaviour notices each. Fails if one is missed."""

from __future__ import annotations

import argparse
import ast
import re
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import Final

from tests.core.test_rules import asked_rule, sources
from tests.upgrade.recorded_commands import Replay, of_the_gate, recordings_of_core, run_pytest
from tests.upgrade.release_process import started
from tests.upgrade.releases import WITH_WHEEL
from tests.upgrade.rule_switches import CHECKED, Branch

#: The releases before the levels of the checked rules.
RELEASES: Final = [release for release in WITH_WHEEL if release.level + 1 >= min(CHECKED.values())]
#: Level -> tests of its behaviour that the replay of the recorded commands does not reach.
TESTS: Final = {
    4: ("formats/wire/test_shared_definitions.py::test_level_4_writes_every_copy_and_reads_them_as_one",),
    5: (
        "core/apply/flows/test_late_backfills.py::test_at_level_5_such_a_flow_takes_no_time",
        "core/apply/restores/test_restored_tokens.py::test_a_new_cluster_at_level_5_keeps_to_its_own_tokens",
        "core/apply/workers/test_workers_of_old_clusters.py::test_a_known_attempt_is_awaited_as_if_its_node_was_restarting",
        "core/queries/jobs/test_namespace_jobs.py::test_no_foreign_holder_is_stored_even_without_a_team",
        "core/placement/modes/test_fixed_shards.py::test_a_large_run_records_its_silent_shards",
        "http_api/routes/jobs/test_merged_runs.py::test_at_level_5_a_join_takes_no_second_end_of_a_run",
    ),
    6: (
        "core/queries/flows/test_taken_params.py::test_a_flow_records_who_takes_its_params_from_level_7_on",
        "background/alerts/test_channels_of_teams.py::test_an_incident_of_level_6_keeps_its_key",
        "core/apply/rewinds/test_rewind_time.py::test_an_incident_keeps_its_key_through_rewinds_from_level_7_on",
        "core/apply/jobs/test_file_links.py::test_a_file_adopts_a_job_without_an_owner_from_level_7_on",
        "core/apply/jobs/test_refused_defaults.py::test_at_level_6_the_step_fails_and_its_retry_succeeds_after_the_upgrade",
        "core/apply/jobs/test_signature_defaults.py::test_a_reported_secret_is_not_inherited_from_level_7_on",
        "core/apply/queues/test_queued_calls.py::test_the_first_waiter_of_a_lock_passes_the_queue_of_a_node_from_level_7_on",
        "core/apply/restores/test_tokens_after_restores.py::test_at_level_6_the_next_generation_begins",
        "core/apply/jobs/test_deleted_jobs.py::test_any_task_brings_a_job_back_through_a_file_or_at_level_6",
        "core/queries/flows/test_step_results.py::test_a_step_by_hand_misses_only_an_object_from_level_7_on",
    ),
    7: (
        "background/alerts/test_problem_watcher.py::test_a_failed_import_is_one_finding_and_sends_an_alert",
        "core/queries/alerts/test_default_channels.py::test_a_job_without_notify_stays_quiet_until_all_members_are_upgraded",
        "core/placement/test_missing_job_classes.py::test_at_level_7_only_a_new_session_lacks_no_class",
        "core/placement/test_missing_job_classes.py::test_a_success_ends_the_mark_of_its_class_from_level_8_on",
        "core/queries/slots/test_waiting_work.py::test_an_explicit_forbid_skips_and_so_does_level_7",
        "core/queries/slots/test_waiting_work.py::test_an_edit_makes_the_flow_of_an_event_that_of_a_join_at_level_7",
        "core/test_application_jobs.py::test_only_the_last_slot_outlasts_a_pause_from_level_8_on",
        "core/apply/triggers/test_watched_files.py::test_a_file_that_was_replaced_while_its_node_was_away_starts_the_job",
        "core/apply/alerts/test_outcomes.py::test_a_success_with_other_params_is_no_all_clear_from_level_8_on",
        "core/queries/attempts/test_inputs.py::test_the_arguments_of_a_call_are_the_params_of_its_flow_from_level_8_on",
        "core/queries/flows/test_step_results.py::test_at_level_7_the_step_after_a_dropped_result_fails",
    ),
}


def all_branches() -> list[Branch]:
    """Return each line of the product that asks for a checked rule."""
    found = {
        Branch(rule, "peercron." + name.removesuffix(".py").removesuffix("/__init__").replace("/", "."), node.lineno)
        for name, tree in sources().items()
        for node in ast.walk(tree)
        if isinstance(node, ast.Compare) and (rule := asked_rule(node)) in CHECKED
    }
    return sorted(found)


def checks_of(branches: Sequence[Branch], replay: Replay, more_tests: Sequence[str] = ()) -> dict[Branch, str]:
    """Return for each branch the check that fails if it is on too early, or ""."""
    found = {branch: (difference := replay.notices(branch)) and f"the replay of {difference}" for branch in branches}
    left = {str(branch): branch for branch, check in found.items() if not check}
    tests = [*[f"tests/{test}" for test in TESTS.get(replay.level, ())], *more_tests]
    if left and tests:
        options = ["-p", "tests.upgrade.early_rules_plugin", "--tb=line", *[f"--early={name}" for name in left]]
        lines = re.findall(r"^noticed\t(.*)\t(.*)$", run_pytest([*options, *tests], {}), re.MULTILINE)
        found |= {left[name]: test for name, test in lines}
    return found


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.upgrade.early_rules", description=__doc__)
    parser.add_argument("--branches", action="store_true", help="switch each line that asks for a rule on its own")
    parser.add_argument("--draw", type=int, metavar="N", help="try only so many, drawn at random")
    parser.add_argument("--seed", type=int, default=0, help="the seed of that draw")
    parser.add_argument("tests", nargs="*", help="further tests to try where the replay notices nothing")
    options = parser.parse_args()
    branches = all_branches() if options.branches else [Branch(name) for name in sorted(CHECKED)]
    if options.draw:
        branches = Random(options.seed).sample(branches, min(options.draw, len(branches)))
    checks: dict[Branch, str] = {}
    with tempfile.TemporaryDirectory() as folder:
        recordings = recordings_of_core(Path(folder))
        for release in RELEASES:
            with started(release, release.unpack_into(Path(folder))) as process:
                of_next_level = [branch for branch in branches if CHECKED[branch.rule] == release.level + 1]
                checks |= checks_of(of_next_level, Replay(process, of_the_gate(recordings, release)), options.tests)
    for branch in sorted(branches):
        sys.stdout.write(f"{branch}: {checks[branch] or 'NOT NOTICED'}\n")
    sys.stdout.write(f"{sum(map(bool, checks.values()))} of {len(branches)} noticed\n")
    return 0 if all(checks.values()) else 1


if __name__ == "__main__":
    raise SystemExit(main())
