"""A worker tries the given addresses first, and never sends its key to a learned one that is less safe."""

import random

import pytest

from peercron.worker.voter_search import VoterAddresses

LEARNED = ("https://b", "http://c", "https://127.0.0.1:8400", "https://user@d", "ftp://e")


@pytest.mark.parametrize(
    ("given", "insecure", "accepted"),
    [
        ("https://a", False, {"https://b"}),
        ("https://a", True, {"https://b"}),
        ("http://a", True, {"https://b", "http://c"}),
        ("http://127.0.0.1:1", False, {"https://b", "https://127.0.0.1:8400"}),
    ],
)
def test_a_learned_address_is_as_safe_as_the_given_one(given, insecure, accepted):
    addresses = VoterAddresses([given], random.Random(0), insecure=insecure)
    addresses.learn(LEARNED)
    first, *others = addresses.to_try()
    assert (first, set(others)) == (given, accepted)


def test_the_failed_voter_comes_last_and_workers_spread_over_the_others():
    addresses = VoterAddresses(["https://a"], random.Random(0), insecure=False)
    addresses.learn(("https://a", "https://b", "https://c"))
    orders = {"".join(url[-1] for url in addresses.to_try("https://a")) for _ in range(20)}
    assert orders == {"bca", "cba"}
