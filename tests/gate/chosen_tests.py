"""The tests of the tiers `processes`, `root` and `browser` that each `.ci/run` has. As a program, it prints them.

An entry is a folder, a file, a function or a case. `test_budgets.py` says if one is missing, or if they cost too much.
"""

from __future__ import annotations

import sys

#: The first column of the table of promises in docs/guarantees.md -> tests that fail if peercron breaks that promise.
#: A start on time can be asserted only in virtual time, so these tests are of the default tier.
PROMISES = {
    "Each planned start is recorded once: with its outcome, or why it did not run.": (
        "tests/e2e/test_cluster.py::test_random_kills_neither_lose_nor_repeat_runs",
        "tests/e2e/test_policies.py",
    ),
    "A stalled host, a slow disk or a network outage starts no run twice.": (
        "tests/e2e/test_long_runs.py::test_a_job_that_pauses_its_node_with_its_first_command_starts_once",
        "tests/e2e/test_long_runs.py::test_a_long_run_outlives_an_outage[other nodes-stall]",
        "tests/e2e/test_long_runs.py::test_a_long_run_outlives_a_partition",
    ),
    "A run whose host dies starts again on another host.": (
        "tests/e2e/test_hung_node.py::test_a_run_on_the_leader_moves_when_the_leader_is_killed_or_hangs",
        "tests/e2e/test_long_runs.py::test_a_run_moves_only_after_its_attempt_is_dead[0s-kill]",
    ),
    "Two attempts of one run are never alive at the same time, even if a node hangs or is cut off.": (
        "tests/e2e/test_hung_node.py::test_processes_of_a_hung_node_are_dead_before_the_next_attempt_starts",
        "tests/e2e/test_worker_process.py::test_a_run_without_lost_after_is_dead_before_it_moves",
    ),
    "Jobs that [stay together](placement.md#keep-jobs-together) never run on two nodes at once.": (
        "tests/e2e/test_imported_crontab.py::test_lines_with_one_flock_never_run_at_once_and_move_together",
    ),
    "An acknowledged write survives a power failure.": (
        "tests/e2e/test_crash.py::test_killing_all_nodes_at_once_loses_no_acknowledged_write",
        "tests/e2e/test_power_cuts.py",
    ),
    "Jobs start on time.": (
        "tests/node/leader/test_planner_loop.py::test_the_planner_wakes_up_when_the_next_command_is_due",
        "tests/sim/test_start_times.py",
    ),
}

LAST_RELEASE = "0.7.0"
_RECORDED = "tests/upgrade/test_recorded_commands.py"
REPLAY = f"{_RECORDED}::test_a_release_agrees_and_no_rule_of_the_next_level_could_come_early[{LAST_RELEASE}]"
UPGRADE = f"tests/upgrade/test_rolling_upgrade.py::test_a_release_is_upgraded_node_by_node[{LAST_RELEASE}]"

#: `.ci/check` runs these for each change of the core.
FOR_CORE = (
    REPLAY,
    "tests/upgrade/test_same_state_as_releases.py",
    "tests/e2e/test_flows.py",
    "tests/e2e/test_hung_node.py::test_processes_of_a_hung_node_are_dead_before_the_next_attempt_starts",
    "tests/e2e/test_locks.py",
    "tests/e2e/test_policies.py",
)

#: What the README shows, and the main features on real nodes.
FEATURES = (
    "tests/e2e/test_each_python.py",
    "tests/e2e/test_docs.py::test_the_commands_of_a_page_give_the_output_that_is_shown[README.md]",
    "tests/e2e/test_three_hosts_by_hand.py",
    "tests/deploy/test_closed_by_default.py::test_strangers_get_only_the_probes_and_the_dashboard[tutorial]",
    "tests/e2e/test_docs_applications.py::test_the_django_project_runs_its_jobs_and_tests",
    "tests/e2e/test_embedded.py::test_a_killed_node_starts_again_and_no_slot_is_missing",
    "tests/e2e/test_fencing.py",
    "tests/e2e/test_full_disk.py::test_a_healthy_run_outlives_the_full_disk_of_its_node",
    "tests/e2e/test_full_disk.py::test_the_cluster_continues_when_the_leader_s_disk_is_full",
    "tests/e2e/test_full_disk.py::test_nothing_is_lost_when_all_disks_are_full",
    "tests/e2e/test_halted_node.py",
    "tests/e2e/test_http_jobs_beside_curl.py",
    "tests/e2e/test_json_output.py",
    "tests/e2e/test_lines_beside_cron.py",
    "tests/e2e/test_log_reserve.py::test_a_single_host_restarts_and_is_healed_by_its_own_job",
    "tests/e2e/test_lost_time.py::test_a_restore_repeats_no_success_and_says_what_it_does",
    "tests/e2e/test_lost_time.py::test_a_new_cluster_lists_a_slot_with_at_most_once_and_starts_it_only_on_request",
    "tests/e2e/test_member_changes.py",
    "tests/e2e/test_other_users.py",
    "tests/e2e/test_queue_mode.py",
    "tests/e2e/test_shared_files.py",
    "tests/e2e/test_tokens.py",
    "tests/e2e/test_witness.py::test_two_sites_and_a_witness_survive_the_loss_of_either_site",
    "tests/e2e/test_worker_process.py::test_a_job_runs_on_a_worker_and_outlives_its_restart",
)

#: At least one test of each other folder, in each of its tiers.
OF_FOLDERS = (
    "tests/alerts/test_senders.py",
    "tests/background/alerts/test_outage_alerts.py",
    "tests/benchmarks/test_orders.py",
    "tests/benchmarks/test_programs.py::test_each_listed_program_can_be_imported",
    "tests/cli/cluster/test_demo.py",
    "tests/cli/coordination/test_locks.py",
    "tests/cli/jobs/crontab/test_commands.py",
    "tests/cli/jobs/test_edit.py",
    "tests/cli/monitoring/test_top.py",
    "tests/cli/terminal/test_lines.py",
    "tests/cli/test_root.py",
    "tests/client/launcher",
    "tests/client/test_node_in_folder.py",
    "tests/client/test_sync.py",
    "tests/core/commands/test_declaration.py",
    "tests/daemon/recovery/test_damaged_data.py",
    "tests/daemon/test_signals.py",
    "tests/dashboard/test_dashboard.py",
    "tests/dashboard/test_job_view.py::test_the_overview_leads_from_the_failures_to_their_runs_and_their_cause",
    "tests/dashboard/test_scene.py",
    "tests/deploy/test_packages.py",
    "tests/deploy/test_service_under_systemd.py",
    "tests/deploy/test_systemd.py",
    "tests/doctor/node/test_certificates.py",
    "tests/e2e/test_sign_in.py",
    "tests/embedded/test_in_process_jobs.py",
    "tests/error_lines/test_real_programs.py",
    "tests/execution/containers/test_page.py",
    "tests/execution/containers/test_runner.py",
    "tests/execution/guardian/test_process_limit.py",
    "tests/execution/guardian_client/test_unit.py",
    "tests/execution/job_classes/test_process_state.py",
    "tests/execution/job_users/test_stand_in.py",
    "tests/execution/outputs/test_output.py",
    "tests/execution/probes/test_single_probe.py",
    "tests/execution/secrets/test_masked_attempts.py",
    "tests/execution/shepherd/test_background_work.py",
    "tests/execution/shepherd/test_command_start.py",
    "tests/execution/test_attempts.py",
    "tests/execution/test_flow_result_files.py",
    "tests/execution/test_full_disk.py",
    "tests/execution/test_guardian_death.py",
    "tests/execution/test_jobs_as_scripts.py",
    "tests/execution/test_node_death.py",
    "tests/execution/test_process_trees.py",
    "tests/formats/jobspec/schedules/test_systemd_timers.py",
    "tests/gate/test_tiers.py",
    "tests/http_api/openapi/test_openapi.py",
    "tests/http_api/server/test_tls.py",
    "tests/http_api/test_alerts.py",
    "tests/jobs/test_missing_await.py",
    "tests/node/membership/test_disk_use.py",
    "tests/outputs/copies/test_output_copies.py",
    "tests/portable/test_first_examples.py::test_the_job_and_a_task_of_a_django_project_run",
    "tests/sim/test_consensus.py",
    "tests/style/test_site.py",
    "tests/system/host/test_exec_errors.py",
    "tests/system/net/tls/test_certificates.py",
    "tests/system/redaction",
    "tests/system/shell/test_guards.py",
    "tests/system/test_linux.py",
    "tests/testing/test_inline_calls_in_django.py",
    "tests/upgrade/test_cluster_without_tokens.py",
    "tests/worker/test_outputs_and_checks.py",
)

_OF_PROMISES = (test for tests in PROMISES.values() for test in tests)
CHOSEN = tuple(dict.fromkeys((UPGRADE, *FOR_CORE, *_OF_PROMISES, *FEATURES, *OF_FOLDERS)))

if __name__ == "__main__":
    sys.stdout.writelines(f"{test}\n" for test in CHOSEN)
