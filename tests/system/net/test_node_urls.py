"""A host alone means the node on that host, for commands, clients and workers alike."""

from __future__ import annotations

import socket

import pytest

from peercron import Client
from peercron.cli.options import Options
from peercron.embedded.peers import worker_urls
from peercron.errors import Unreachable
from peercron.system.config.worker_settings import load_worker

PINNED = "pcr_" + "a" * 40 + ".pin_" + "A" * 43


def of_command(text, token):
    return Options(given_addresses=tuple(text.split(",")), token=token or "none").addresses


def of_client(text, token):
    return Client(text, token=token)._connection.addresses


def of_worker(text, token):
    return load_worker({"insecure": True}, {"PEERCRON_ADDR": text, "PEERCRON_TOKEN": token}).addresses


@pytest.mark.parametrize("addresses", [of_command, of_client, of_worker])
@pytest.mark.parametrize(("token", "scheme"), [("", "http"), (PINNED, "https")], ids=["plain", "pinned"])
def test_a_host_alone_means_the_port_of_nodes_and_no_other(addresses, token, scheme):
    expected = ("a:8400", "[::1]:8400", "c:81", "d", "e:8400/cron")
    assert addresses(f"a,::1,c:81,{scheme}://d,e/cron", token) == tuple(f"{scheme}://{each}" for each in expected)


def test_an_authority_means_tls_for_an_address_without_a_scheme():
    expected = ("https://a:8400", "https://b:81")
    assert Options(given_addresses=("a", "b:81"), token="none", cacert="ca.pem").addresses == expected
    assert Client("a,b:81", token="", ca_file="ca.pem")._connection.addresses == expected
    assert worker_urls({"PEERCRON_ADDR": "a, b:81", "PEERCRON_CACERT": "ca.pem"}) == list(expected)


def test_a_worker_uses_tls_for_a_host_alone():
    assert load_worker({"addr": "a,b"}, {}).addresses == ("https://a:8400", "https://b:8400")


@pytest.mark.parametrize("address", ["a", "a/"])
def test_a_token_goes_to_no_other_port_while_the_node_is_down(address, monkeypatch):
    asked = set()

    def refuse(host, port, *_, **__):
        asked.add((host, port))
        raise ConnectionRefusedError

    monkeypatch.setattr(socket, "getaddrinfo", refuse)
    with pytest.raises(Unreachable):
        Options(given_addresses=(address,), token="pcr_admin").connection().request("GET", "/v1/status")
    assert asked == {("a", 8400)}
