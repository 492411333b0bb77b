"""The limits of the client change only on purpose, because programs and the nodes of other releases depend on them."""

from __future__ import annotations

from types import ModuleType

import pytest

from peercron.client import (
    blocking_connection,
    connection,
    errors,
    events,
    frame_connections,
    jobs,
    leases,
    lock_holds,
    queues,
    request_encoding,
    retry_loop,
    session,
)
from peercron.client import shared_state as state

KIB, MIB = 1 << 10, 1 << 20

LIMITS: dict[ModuleType, dict[str, float]] = {
    blocking_connection: {
        "_CHUNK_BYTES": 64 * KIB,
        "KEEPALIVE_IDLE_S": 15,
        "KEEPALIVE_INTERVAL_S": 5,
        "KEEPALIVE_PROBES": 3,
    },
    connection: {"CONNECT_S": 2.0, "SEPARATE_REQUESTS_MAX": 32, "HEARTBEAT_S": 10.0, "LINE_BYTES_MAX": 4 * MIB},
    events: {"RETRY_S": 0.2},
    retry_loop: {"PAUSE_S": 0.1, "ANSWER_S": 1.5, "_AT_ONCE_S": 0.2},
    frame_connections: {
        "BODY_BYTES_MAX": 64 * KIB,
        "REQUESTS_MAX": 512,
        "MESSAGE_BODIES_MAX": MIB,
        "WAITING_MAX": 2_048,
        "OPEN_S": 2.0,
        "REFUSED_S": 30.0,
    },
    jobs: {"POLL_S": 20.0, "PAGE": 1_000},
    leases: {"RENEW_SHARE": 1 / 3, "RETRY_SHARE": 0.05, "SLEEP_S_MAX": 1.0},
    lock_holds: {
        "WAIT_S_MAX": 600.0,
        "ASK_AGAIN_S": 15.0,
        "PAUSE_S": 0.1,
        "RETRY_PAUSE_S": 0.5,
        "CLOSE_TIMEOUT_S": 0.5,
    },
    queues: {"WAIT_S": 20.0, "PAUSE_S": 0.2, "STALE_SHARE": 0.2, "REASON_LENGTH_MAX": 200},
    request_encoding: {"DEPTH_MAX": 100},
    errors: {"STREAM_SILENCE_S": 15.0},
    session: {"TTLS_MAX": 2.0, "DELAY_S": 2.0},
    state: {"PAGE": 1_000},
}


@pytest.mark.parametrize("module", LIMITS, ids=lambda module: module.__name__)
def test_limits_change_only_on_purpose(module: ModuleType) -> None:
    assert {name: getattr(module, name) for name in LIMITS[module]} == LIMITS[module]
