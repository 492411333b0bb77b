"""Which calls use a proxy. `tests/e2e/test_proxies.py` makes calls through a real one."""

from __future__ import annotations

import pytest

from peercron.errors import ConfigError
from peercron.node.outgoing.outgoing_session import open_outside_session
from peercron.system.config.settings import load
from peercron.system.net.forward_proxy import read_proxy
from tests.reserved_ports import free_port

PROXY = "http://ada:hunter2@proxy:3128"
VARIABLES = {"HTTPS_PROXY": PROXY, "http_proxy": "plain:80", "HTTP_PROXY": "http://ignored:80"}


def test_the_variables_count_only_on_request_and_a_failed_call_names_them():
    off, on = read_proxy("", VARIABLES), read_proxy("env", VARIABLES)
    assert [off.for_url(f"{scheme}://shop.example") for scheme in ("http", "https")] == [None, None]
    assert [on.for_url(f"{scheme}://shop.example") for scheme in ("http", "https")] == ["http://plain:80", PROXY]
    assert off.hint("https://shop.example") == "; HTTPS_PROXY is set, but the node uses it only with --proxy env"
    assert on.hint("https://shop.example") == "; the call went through the proxy proxy:3128"
    assert off.hint("https://localhost") == read_proxy("", {}).hint("https://shop.example") == ""


@pytest.mark.parametrize("host", ["localhost", "127.0.0.9:80", "[::1]", "app.localhost", "LOCALHOST.", "0.0.0.0"])
def test_calls_to_loopback_are_direct(host):
    assert read_proxy(PROXY, {}).for_url(f"http://{host}/") is None


@pytest.mark.parametrize(
    ("entry", "direct", "proxied"),
    [
        ("shop.example", "db.Shop.example", "workshop.example"),
        (".shop.example", "shop.example", "shop.example.org"),
        ("*.shop.example", "a.b.shop.example", "example"),
        ("db:443", "db", "db:8443"),
        ("10.0.0.0/8", "10.1.2.3", "110.0.0.1"),
        ("0.0.1", "a.0.0.1", "10.0.0.1"),
        ("fd00::/8", "[fd00::5]", "[fe80::5]"),
        ("[fd00::5]:8443", "[fd00::5]:8443", "[fd00::5]"),
    ],
)
def test_no_proxy_lists_domains_addresses_and_networks(entry, direct, proxied):
    proxy = read_proxy(PROXY, {"NO_PROXY": f"other, {entry}"})
    assert [proxy.for_url(f"https://{host}/") for host in (direct, proxied)] == [None, PROXY]


@pytest.mark.parametrize("url", ["socks5://ada:hunter2@proxy", "ada:hunter2@proxy:1", "http://ada:hunter2/x@proxy"])
def test_an_invalid_proxy_is_refused_without_its_password(url):
    with pytest.raises(ConfigError, match="--proxy: must be env or a URL") as caught:
        load({"peers": "127.0.0.1:7400", "proxy": url}, {})
    assert "hunter2" not in str(caught.value) + repr(load({"peers": "127.0.0.1:7400", "proxy": PROXY}, {}))


async def test_a_call_that_finds_no_server_names_the_variable_that_was_not_used():
    async with open_outside_session(read_proxy("", VARIABLES)) as session:
        with pytest.raises(OSError, match=r"Cannot connect.*; HTTPS_PROXY is set, but the node uses it only with"):
            await session.get(f"https://0x7f000001:{free_port()}/")  # the resolver reads this name as 127.0.0.1
