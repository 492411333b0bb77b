"""The checks that can be removed alone without a change of any answer in these stories, and why.

A new check needs a case that fails without it. Enter it here only as a last resort.
"""

from __future__ import annotations

SPARED = {
    "Only callers with the scope in the whole cluster get this far.": [
        "alerts._of_foreign_channels: teams_of_channel",
        "alerts.of_channels_of_teams: teams_of_channel",
        "backups._asking: forwarded_credentials",
        "handover._ask: forwarded_credentials",
        "module_reload._reload_there: forwarded_credentials",
    ],
    "Another check of the same request refuses or hides the same.": [
        "application_jobs.declare_application_job: require",
        "application_jobs.finish_claimed_run: is_of_team",
        "application_jobs.list_application_jobs: is_of_team",
        "events._file_filter: visible_namespaces",
        "jobs.refuse_unworkable_job: visible_node",
        "output_readers.reader_of: forwarded_credentials",
        "LISTED: followers",
        "LISTED: ended_runs",
        "LISTED: ledger",
        "LISTED: live_flows",
        "LISTED: ended_flows",
        "LISTED: unrepaired_flows",
        "LISTED: live_attempts",
        "LISTED: pools",
        "LISTED: calendars",
    ],
    "The handler looks up only the object that its route has checked, or a fact of the cluster.": [
        "explain_slot.explain_past_slot: fresh_visible_state",
        "flows.compare_flow: visible_node",
        "history.list_history: visible_node 2",
        "weekly_statistics.job_durations: fresh_visible_state",
        "weekly_statistics.job_durations: visible_node",
        "weekly_statistics.job_history: fresh_visible_state",
        "weekly_statistics.job_history: visible_node",
        "workers._set_drained: visible_node",
        "LISTED: schedulers",
    ],
    "It hides nothing. Without it, a team would get the same or less.": [
        "rights.is_hidden_dependent: has 2",
        "deadlocks.deadlock: _team_of",
        "deadlocks._waits_of: _team_of",
        "flows._with_runs_of_now: is_whole",
        "namespaces._of_ping: namespaces",
        "problem_list._jobs_in_flows: is_whole",
        "SEES: member",
        "SEES: cluster",
    ],
    "No story reaches the state in which it matters. Each has a test of its own.": [
        "alert_sender._record_of_rejection: shown_to",
        "alert_sender._record_of_rejection: teams_of_channel",
        "locks._has_team: namespaces",
        "old_code.members_with_old_code: is_whole",
        "problem_groups._is_step: flow",
        "runs.list_shards: fresh_visible_state",
        "stuck_calls._successor: key",
        "repair_notes.with_note: key",
        "team_repairs.within_sight: key 2",
        "team_repairs.within_sight: run",
        "team_repairs.within_sight: group",
    ],
    "It needs a snapshot or a foreign write in the middle of a request, which no story has. Each has a test too.": [
        "lease_access.state_with_token: is_of_team",
        "lease_access.state_with_token: rule",
        "confined_node.state: visible_state",
        "confined_node.ask: run",
    ],
}
