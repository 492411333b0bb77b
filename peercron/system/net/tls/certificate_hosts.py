"""Checks whether the certificate of a client is valid for a host. OpenSSL checks this only for servers."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Any


def is_valid_for(certificate: Mapping[str, Any], host: str) -> bool:
    """Return whether a certificate is valid for a host name or an IP address, by the rules that apply to servers.

    Args:
        certificate: as `ssl.SSLSocket.getpeercert` returns it.
        host: a name, or an IP address without brackets.

    >>> is_valid_for({"subjectAltName": (("DNS", "*.example.org"),)}, "a.example.org")
    True
    """
    names = certificate.get("subjectAltName", ())
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        allowed = [name for kind, name in names if kind == "DNS"] or _common_names(certificate)
        return any(_matches(pattern.lower(), host.lower().rstrip(".")) for pattern in allowed)
    return any(kind == "IP Address" and ipaddress.ip_address(name.strip()) == address for kind, name in names)


def _common_names(certificate: Mapping[str, Any]) -> list[str]:
    return [value for part in certificate.get("subject", ()) for key, value in part if key == "commonName"]


def _matches(pattern: str, host: str) -> bool:
    """Return whether a name in a certificate matches the host. A leading `*` matches exactly one DNS label."""
    if not pattern.startswith("*."):
        return pattern.rstrip(".") == host
    _, dot, parent = host.partition(".")
    return bool(dot) and pattern[2:].rstrip(".") == parent
