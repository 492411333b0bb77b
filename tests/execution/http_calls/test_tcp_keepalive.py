"""A connection whose peer is gone ends by itself."""

from __future__ import annotations

import socket

from peercron.execution.constants import KEEPALIVE_IDLE_S, KEEPALIVE_INTERVAL_S, KEEPALIVE_PROBES
from peercron.execution.http_calls.tcp_keepalive import keep_alive


def test_the_kernel_probes_an_idle_connection_and_gives_up_after_the_last_probe() -> None:
    with socket.socket() as connection:
        keep_alive(connection)
        assert connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE) == 1
        options = (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT, socket.TCP_USER_TIMEOUT)
        idle_s, interval_s, probes, silent_ms = (connection.getsockopt(socket.IPPROTO_TCP, name) for name in options)
    assert (idle_s, interval_s, probes) == (KEEPALIVE_IDLE_S, KEEPALIVE_INTERVAL_S, KEEPALIVE_PROBES)
    assert silent_ms == 1_000 * (idle_s + interval_s * probes)
