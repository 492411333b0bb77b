"""The setting `--proxy`: which calls to other services go through a forward proxy, and through which."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from ipaddress import ip_address, ip_network
from typing import Final
from urllib.parse import urlsplit

from peercron.core.portable_text import is_printable
from peercron.first_use import dataclass
from peercron.system.net.address import is_ip_address, is_loopback, is_unspecified
from peercron.system.service_steps import advised, change_setting

#: The value of `--proxy` that takes the proxies from the environment.
FROM_ENVIRONMENT: Final = "env"
_FORM: Final = "a URL like http://proxy.example.org:3128"


@dataclass(frozen=True, slots=True)
class ForwardProxy:
    """The proxies of a node. With the defaults, every call is direct."""

    #: Scheme of a call (http or https) -> URL of its proxy. The URL may contain a password.
    urls: Mapping[str, str] = field(default_factory=dict, repr=False, hash=False)
    #: The entries of NO_PROXY.
    direct: tuple[str, ...] = ()
    #: Scheme of a call -> the variable that names a proxy which the node does not use, because `--proxy` is not set.
    unused: Mapping[str, str] = field(default_factory=dict, hash=False)

    @property
    def is_involved(self) -> bool:
        """Whether any call can get a proxy or a hint."""
        return bool(self.urls or self.unused)

    def for_url(self, url: str) -> str | None:
        """Return the URL of the proxy for a call, or None if the call is direct.

        >>> proxy = read_proxy("http://proxy:3128", {"NO_PROXY": ".shop.example"})
        >>> [proxy.for_url(url) for url in ("https://example.org", "https://db.shop.example", "http://localhost")]
        ['http://proxy:3128', None, None]
        """
        return self.urls.get(self._scheme_unless_direct(url))

    def hint(self, url: str) -> str:
        """Return a text to append to the error of a call that got no answer, or "" if no proxy is involved."""
        scheme = self._scheme_unless_direct(url)
        if scheme in self.urls:
            return f"; the call went through the proxy {urlsplit(self.urls[scheme]).netloc.rpartition('@')[2]}"
        if scheme in self.unused:
            return advised(
                f"; {self.unused[scheme]} is set, but the node uses it only with --proxy env",
                change_setting("--proxy", "env"),
            )
        return ""

    def _scheme_unless_direct(self, url: str) -> str:
        if not self.is_involved:
            return ""
        try:
            parts = urlsplit(url)
            host, port = (parts.hostname or "").rstrip("."), parts.port or (443 if parts.scheme == "https" else 80)
        except ValueError:
            return ""
        is_local = is_loopback(host) or is_unspecified(host) or host.endswith(".localhost")
        return "" if is_local or any(_matches(entry, host, port) for entry in self.direct) else parts.scheme


def read_proxy(setting: str, environ: Mapping[str, str]) -> ForwardProxy:
    """Return the proxies for a value of `--proxy`. Raises ValueError, whose text never quotes a URL."""
    variables = {scheme: name for scheme in ("http", "https") if (name := _variable(f"{scheme}_proxy", environ))}
    direct = tuple(environ.get(_variable("no_proxy", environ), "").lower().replace(",", " ").split())
    if not setting:
        return ForwardProxy(direct=direct, unused=variables)
    if setting != FROM_ENVIRONMENT:
        url = _checked(setting, f"must be {FROM_ENVIRONMENT} or {_FORM}")
        return ForwardProxy({"http": url, "https": url}, direct)
    urls = {
        scheme: _checked(
            text if "://" in (text := environ[name].strip()) else f"http://{text}", f"{name} must be {_FORM}"
        )
        for scheme, name in variables.items()
    }
    return ForwardProxy(urls, direct)


def _variable(name: str, environ: Mapping[str, str]) -> str:
    """Return the spelling in which a variable is set, or "". As in curl, lower case comes first."""
    return next((each for each in (name, name.upper()) if environ.get(each, "").strip()), "")


def _checked(url: str, demand: str) -> str:
    try:
        parts = urlsplit(url)
        is_valid = parts.hostname and parts.port != 0 and not (parts.path.strip("/") or parts.query or parts.fragment)
    except ValueError:
        is_valid = False
    if not is_valid or not is_printable(url) or " " in url:
        raise ValueError(f"{demand}; in a password, write characters such as / and # as %2F and %23")
    if parts.scheme not in ("http", "https"):
        raise ValueError(f"{demand}; other kinds of proxies, such as SOCKS, are not supported")
    return url


def _matches(entry: str, host: str, port: int) -> bool:
    """Return whether an entry of NO_PROXY covers a host: *, a domain with its subdomains, an address or a network.

    `urllib.request.proxy_bypass_environment` knows neither networks nor IPv6 addresses with a port.
    """
    if entry == "*":
        return True
    if entry.count(":") == 1 or "]:" in entry:
        entry, _, wanted = entry.rpartition(":")
        if wanted != str(port):
            return False
    if is_ip_address(host):
        try:
            return ip_address(host) in ip_network(entry.strip("[]"), strict=False)
        except ValueError:
            return False
    return f".{host}".endswith(f".{entry.lstrip('*').strip('.')}")
