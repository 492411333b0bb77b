"""The host names in a client's certificate are checked by the same rules as those in a server's certificate."""

from __future__ import annotations

import pytest

from peercron.system.net.tls.certificate_hosts import is_valid_for

NAMES = {
    "subjectAltName": (
        ("DNS", "a.example.org"),
        ("DNS", "*.Lan"),
        ("IP Address", "10.0.0.1"),
        ("IP Address", "FD00:0:0:0:0:0:0:1"),
    )
}


@pytest.mark.parametrize("host", ["a.example.org", "A.example.org.", "b.lan", "10.0.0.1", "fd00::1"])
def test_a_name_or_address_of_the_certificate_is_valid(host: str) -> None:
    assert is_valid_for(NAMES, host)


@pytest.mark.parametrize("host", ["b.example.org", "x.a.example.org", "lan", "b.c.lan", "10.0.0.2", "fd00::2", ""])
def test_any_other_name_is_not_valid(host: str) -> None:
    assert not is_valid_for(NAMES, host)


def test_the_common_name_counts_only_without_alternative_names() -> None:
    subject = ((("commonName", "a"),),)
    assert is_valid_for({"subject": subject}, "a")
    assert not is_valid_for({"subject": subject, "subjectAltName": (("DNS", "b"),)}, "a")
