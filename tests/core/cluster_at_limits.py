"""A simulated cluster with low limits. Its users propose all kinds of commands, and so reach the limits."""

from __future__ import annotations

import sys
from typing import Final

import pytest

from peercron.core.commands.members import ExpireSession, OpenSession
from tests.core.random_alerts import some_alert_command
from tests.core.random_commands import some_command
from tests.core.test_simulated_cluster import Play

#: Largest number of random commands in each call of `act_as_user`.
COMMANDS_PER_TURN: Final = 30
#: Name of a limit -> its value in this cluster.
LOW_LIMITS: Final = {
    "JOBS_MAX": 13,
    "JOBS_PER_APPLY_MAX": 2,
    "JOBS_PER_FILE_MAX": 3,
    "STAGED_FILES_MAX": 2,
    "DELETED_JOBS_KEPT": 1,
    "REVISIONS_KEPT_PER_JOB": 3,
    "REVISIONS_KEPT_BYTES": 6_000,
    "ATTEMPTS_MAX": 4,
    "LACKING_KEPT": 1,
    "LIVE_RUNS_PER_JOB_MAX": 6,
    "QUEUED_SLOTS_MAX": 3,
    "POSTED_RUNS_MAX": 3,
    "RUNS_KEPT_PER_JOB": 3,
    "RUNS_KEPT_BYTES": 9_000,
    "RECENT_RUNS_KEPT": 50,
    "LEDGER_KEPT_PER_JOB": 20,
    "LEDGER_KEPT": 130,
    "FOLLOWERS_MAX": 2,
    "FLOWS_KEPT_PER_JOB": 3,
    "FLOWS_KEPT_BYTES": 9_000,
    "STEPS_TOLD_MAX": 1,
    "SLICE_SHARES_KEPT": 2,
    "PAYLOADS_BYTES_MAX": 1_700,
    "MEMBERS_MAX": 4,
    "HEALTH_REPORTS_MAX": 1,
    "LISTENERS_MAX": 2,
    "POOLS_MAX": 1,
    "TOKENS_MAX": 2,
    "CHANNELS_MAX": 2,
    "NOTICES_MAX": 4,
    "SILENCES_MAX": 1,
    "LEASES_MAX": 8,
    "KEYS_MAX": 2,
    "CHANGES_KEPT": 4,
    "CHANGES_KEPT_BYTES": 500,
    "LOCKS_MAX": 3,
    "LOCK_WAITERS_MAX": 2,
    "LOCK_WAITING_MAX": 3,
    "QUEUES_MAX": 3,
    "ITEMS_MAX": 12,
    "ITEMS_BYTES_MAX": 250,
    "RECEIVED_BYTES_MAX": 4,
    "DONE_KEYS_KEPT_PER_QUEUE": 2,
    "DONE_KEYS_KEPT": 7,
}


def lower_limits(patch: pytest.MonkeyPatch) -> None:
    modules = [module for name, module in sys.modules.items() if name.startswith("peercron.core.")]
    for name, value in LOW_LIMITS.items():
        for module in modules:
            if hasattr(module, name):
                patch.setattr(module, name, value)


class BusyCluster(Play):
    def act_as_user(self) -> None:
        super().act_as_user()
        for _ in range(COMMANDS_PER_TURN):
            some = some_alert_command if self.dice.random() < 0.2 else some_command
            command = some(self.dice, self.state)
            if not isinstance(command, OpenSession | ExpireSession):  # `Play` proposes these for its nodes
                self.apply(command)
