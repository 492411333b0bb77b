"""Reads which nodes form the cluster: from the arguments of `Node`, or else from the environment."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final

from peercron.client.launcher.node_spec import Peers
from peercron.core.limits import MEMBERS_MAX
from peercron.errors import ConfigError, Problem
from peercron.system.net.address import PEER_PORT, is_loopback, join_address, split_address, with_port
from peercron.system.net.node_urls import node_url

#: The addresses of release 0.3.0 on one host. A new node starts its search for free ports at the first.
DEFAULT: Final = ("127.0.0.1:7400", "127.0.0.1:7401", "127.0.0.1:7402")
#: A node's HTTP port is its peer port plus this offset. `peercron node` has the same default.
HTTP_OFFSET: Final = 1_000
PEERS: Final = "PEERCRON_PEERS"
EXPECT: Final = "PEERCRON_EXPECT"


def read_peers(peers: str | Sequence[str] | None, expect: int | None, environ: Mapping[str, str]) -> Peers:
    """Return the peers.

    Args:
        peers: addresses, as a list or a comma-separated string. If None, PEERCRON_PEERS is used, or else DEFAULT.
        expect: see `Peers`. If None, PEERCRON_EXPECT is used, or else 0.
        environ: the environment.

    Raises:
        ConfigError: an address or the number is invalid.

    >>> read_peers("app:7400", None, {"PEERCRON_EXPECT": "3"})
    Peers(addresses=('app:7400',), expect=3, is_one_host=False, is_given=True)
    """
    label = "peers" if peers is not None else PEERS
    given = peers if peers is not None else environ.get(PEERS) or DEFAULT
    words: object = given  # callers without a type checker may pass anything
    if not isinstance(words, Sequence) or not all(isinstance(each, str) for each in words):
        raise ConfigError([Problem(label, f"must be addresses like 127.0.0.1:7400; got {given!r}")])
    texts = [part.strip() for part in given.split(",") if part.strip()] if isinstance(given, str) else given
    try:
        addresses = tuple(dict.fromkeys(join_address(*split_address(with_port(text, PEER_PORT))) for text in texts))
    except ValueError as error:
        raise ConfigError([Problem(label, str(error))]) from None
    if not addresses:
        raise ConfigError([Problem(label, "at least one address is required, like 127.0.0.1:7400")])
    number = _expect(expect, environ)
    is_one_host = not number and all(is_loopback(split_address(each)[0]) for each in addresses)
    return Peers(addresses, number, is_one_host, is_given=peers is not None or bool(environ.get(PEERS) or number))


def _expect(given: int | None, environ: Mapping[str, str]) -> int:
    label = "expect" if given is not None else EXPECT
    text = str(given) if given is not None else environ.get(EXPECT) or "0"
    if not text.isdecimal() or int(text) > MEMBERS_MAX:
        raise ConfigError([Problem(label, f"must be a number from 1 to {MEMBERS_MAX}, not {text}")])
    return int(text)


def is_worker(role: str | None, peers: Peers, environ: Mapping[str, str], *, is_enabled: bool) -> bool:
    """Return whether the node is a worker. Raises ConfigError if the role is unknown, or a worker lacks its cluster."""
    if role not in (None, "voter", "worker"):
        raise ConfigError([Problem("role", f'must be "voter" or "worker"; got {role!r}')])
    chosen = role or environ.get("PEERCRON_ROLE") or "voter"
    if is_enabled and chosen not in ("voter", "worker"):
        raise ConfigError([Problem("PEERCRON_ROLE", f"must be voter or worker in an application; got {chosen}")])
    if chosen != "worker":
        return False
    problems = [Problem("peers", "a worker has none: it finds the voters in PEERCRON_ADDR")] * peers.is_given
    if is_enabled and not worker_urls(environ):
        problems.append(
            Problem("PEERCRON_ADDR", "required for a worker: the voters, like https://a:8400,https://b:8400")
        )
    if is_enabled and not (environ.get("PEERCRON_TOKEN_FILE") or environ.get("PEERCRON_TOKEN")):
        command = "peercron token create NAME --scope worker --group GROUP --namespace default --out FILE"
        problems.append(Problem("PEERCRON_TOKEN_FILE", f"required for a worker; create a token: {command}"))
    if problems:
        raise ConfigError(problems)
    return True


def worker_urls(environ: Mapping[str, str]) -> list[str]:
    given = [url for url in environ.get("PEERCRON_ADDR", "").split(",") if url.strip()]
    return [node_url(each, uses_tls=bool(environ.get("PEERCRON_CACERT"))) for each in given]


def option_values(options: Sequence[str]) -> dict[str, str]:
    """Return the word after each flag. Click's parser would cost each process 1.6 MiB."""
    return dict(pairwise(word for option in options for word in option.split("=", 1)))


def url_scheme(options: Sequence[str], environ: Mapping[str, str]) -> str:
    """Return the scheme of the URLs of nodes that have these options and variables.

    >>> url_scheme(["--tls=auto"], {}), url_scheme(["--tls", "off"], {"PEERCRON_TLS": "auto"})
    ('https', 'http')
    """
    given = option_values(options)
    is_auto = given.get("--tls", environ.get("PEERCRON_TLS")) == "auto"
    return "https" if is_auto or given.get("--tls-cert", environ.get("PEERCRON_TLS_CERT")) else "http"
