"""Each socket can bind a reserved port."""

import socket

import pytest

from tests import reserved_ports
from tests.reserved_ports import free_port


def test_a_port_whose_last_connection_is_in_time_wait_is_not_free(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as client:
        port = server.getsockname()[1]
        server.accept()[0].close()  # the side that closes first waits
        assert client.recv(1) == b""
    monkeypatch.setattr(reserved_ports, "PORTS", [port])
    monkeypatch.setattr(reserved_ports, "TRIES", 1)
    with pytest.raises(AssertionError, match="random ports is free"):
        free_port()
