"""A host alone means the node on that host, for commands, clients and workers alike."""

from __future__ import annotations

import pytest

from peercron import Client
from peercron.cli.options import Options
from peercron.client.idempotency import RepeatRule
from peercron.client.retry_loop import RetryLoop
from peercron.errors import NoLeader, Unreachable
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
def test_hosts_alone_get_the_port_of_nodes_and_are_then_tried_as_proxies(addresses, token, scheme):
    expected = ("a:8400", "[::1]:8400", "c:81", "d", "a")
    assert addresses(f"a,::1,c:81,{scheme}://d", token) == tuple(f"{scheme}://{each}" for each in expected)


def test_a_worker_and_a_command_with_an_authority_use_tls_for_a_host_alone():
    assert load_worker({"addr": "a,b"}, {}).addresses == ("https://a:8400", "https://b:8400")
    assert Options(given_addresses=("a",), token="none", cacert="ca.pem").addresses[0] == "https://a:8400"


@pytest.mark.parametrize("error", [NoLeader, Unreachable])
def test_a_host_is_tried_as_a_proxy_only_if_no_node_answers(error):
    retries, tried = RetryLoop(lambda: 0.0, 5.0, RepeatRule("PUT", "/v1/jobs/a")), []
    while found := retries.next_try(of_command("a,http://b", ""), waits_for_start=True):
        tried.append(found[0])
        retries.record(error(f"at {found[0]}."))
    assert tried == ["http://a:8400", "http://b", *["http://a"] * (error is Unreachable)]


def test_the_error_names_the_node_before_the_proxy():
    retries = RetryLoop(lambda: 0.0, 5.0, RepeatRule("GET", "/v1/jobs"))
    for _ in range(2):
        for address, _ in retries.search(of_command("a", "")):
            retries.record(Unreachable(f"{address} is down"))
    assert str(retries.failover.error) == "http://a:8400 is down; http://a is down"


def test_the_next_request_does_not_begin_at_a_proxy_that_has_never_answered():
    connection = Client("a,b", token="")._connection
    connection.skip_node("http://b:8400")
    assert connection._in_order()[0] == "http://a:8400"
