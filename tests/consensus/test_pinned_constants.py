"""Limits and times that other tests replace by smaller ones, or do not reach.

They decide how much memory a member needs, and how soon it reacts. So a change must be a decision, not an accident.
"""

from __future__ import annotations

import errno
from types import ModuleType
from typing import Any

from peercron.consensus import (
    clock_offsets,
    dialer,
    driver,
    election_rules,
    file_operations,
    journal,
    journal_frames,
    leadership_transfer,
    messages,
    peer_connection,
    raft,
    replica,
    snapshot_store,
    snapshotter,
    transport,
)

KIB, MIB = 1 << 10, 1 << 20

EXPECTED: dict[ModuleType, dict[str, Any]] = {
    clock_offsets: {"FRESH_S": 5.0, "STEP_MS": 100, "JUMP_MS": 500, "DRIFT_SHARE": 0.02},
    dialer: {"BACKOFF_S": (0.02, 0.5), "SECOND_DIAL_S": 1.0, "DISCOVERY_S": 3.0},
    driver: {"LATE_HEARTBEATS": 2},
    election_rules: {"DELAYS": 4, "HALF_LIFE_S": 60.0},
    file_operations: {
        "FREED_AT_ONCE": 4 * MIB,
        "FREE_PAUSE_S": 0.005,
        "TRANSIENT_ERRORS": {errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EAGAIN},
    },
    journal: {"TAIL_ENTRIES_MAX": 2_000, "TAIL_BYTES_MAX": MIB, "COPIED_AT_ONCE": MIB},
    journal_frames: {"FRAME_BYTES_MAX": 64 * MIB, "SEGMENT_FRAME_BYTES": MIB},
    leadership_transfer: {"WITNESS_HOLD_S": 0.5, "WITNESS_PAUSE_S": 0.5},
    messages: {"PROPOSAL_BYTES_MAX": MIB, "SNAPSHOT_CHUNK_BYTES": 256 * KIB},
    peer_connection: {"WRITE_BUFFER_BYTES_MAX": 32 * MIB},
    raft: {"APPEND_BYTES_MAX": 512 * KIB, "WINDOW_BYTES_MAX": 4 * MIB},
    replica: {"NO_VOTE_STEP_S": 1.0},
    snapshot_store: {"GENERATIONS": 2, "READ_BYTES": MIB},
    snapshotter: {"SNAPSHOT_JOURNAL_BYTES": 16 * MIB, "BEHIND_FACTOR": 4, "LEADER_FACTOR": 1.5},
    transport: {"DIAL_TIMEOUT_S": 1.0, "KEEP_ALIVE_S": 1.0},
}


def test_limits_and_times_are_those_that_were_chosen() -> None:
    found = {module: {name: getattr(module, name) for name in names} for module, names in EXPECTED.items()}
    assert found == EXPECTED
