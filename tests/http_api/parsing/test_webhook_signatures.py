"""Signatures of webhook calls, with the examples that GitHub and Standard Webhooks publish."""

from __future__ import annotations

import hmac
from base64 import b64encode
from hashlib import sha256

import pytest

from peercron.http_api.parsing.webhook_signatures import TOLERANCE_S, flaw_of_signature

GITHUB = {"X-Hub-Signature-256": "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"}
STANDARD = {
    "webhook-id": "msg_p5jXN8AQM9LWM0D4loKWxJek",
    "webhook-timestamp": "1614265330",
    "webhook-signature": "v1,AAAA v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
}
STANDARD_SECRET, STANDARD_BODY, SIGNED_S = (
    b"whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
    b'{"test": 2432232314}',
    1_614_265_330,
)


def test_the_example_of_github_is_valid() -> None:
    secret = b"It's a Secret to Everybody"
    assert flaw_of_signature(GITHUB, [b"Hello, World!"], secret, 0) == ""
    assert flaw_of_signature(GITHUB, [b"Hello, World?"], secret, 0) != ""
    assert flaw_of_signature(GITHUB, [b"Hello, World!"], b"another", 0) != ""


@pytest.mark.parametrize("late_s", [-TOLERANCE_S, 0, TOLERANCE_S])
def test_the_example_of_standard_webhooks_is_valid_for_five_minutes(late_s: int) -> None:
    assert flaw_of_signature(STANDARD, [STANDARD_BODY], STANDARD_SECRET, SIGNED_S + late_s) == ""


def signed_with(key: bytes) -> dict[str, str]:
    signed = f"{STANDARD['webhook-id']}.{SIGNED_S}.".encode() + STANDARD_BODY
    return STANDARD | {"webhook-signature": f"v1,{b64encode(hmac.digest(key, signed, sha256)).decode()}"}


@pytest.mark.parametrize("size", [31, 32])
@pytest.mark.parametrize("prefix", [b"whsec_", b""])
def test_a_secret_in_base64_may_lack_its_padding(prefix: bytes, size: int) -> None:
    key = bytes(range(size))
    secret = prefix + b64encode(key).rstrip(b"=")
    assert flaw_of_signature(signed_with(key), [STANDARD_BODY], secret, SIGNED_S) == ""
    assert flaw_of_signature(signed_with(secret), [STANDARD_BODY], secret, SIGNED_S) == "", "its text is a key too"
    assert flaw_of_signature(signed_with(key[1:]), [STANDARD_BODY], secret, SIGNED_S) != ""


@pytest.mark.parametrize("secret", [b"whsec_", b"whsec_=", b"whsec_x", b"!"])
def test_no_secret_gives_an_empty_key(secret: bytes) -> None:
    assert flaw_of_signature(signed_with(b""), [STANDARD_BODY], secret, SIGNED_S) != ""


def test_an_old_call_cannot_be_sent_again() -> None:
    flaw = flaw_of_signature(STANDARD, [STANDARD_BODY], STANDARD_SECRET, SIGNED_S + 301)
    assert flaw == "was made 301 s ago according to this node's clock; at most 300 s are allowed"
    early = flaw_of_signature(STANDARD, [STANDARD_BODY], STANDARD_SECRET, SIGNED_S - 301)
    assert early.startswith("was made 301 s in the future according to this node's clock")
    # Stripe signs "time.body", and GitHub only the body. An old call of Stripe must not pass as a call of GitHub whose
    # body is the text "time.body".
    body, secret = b"1614265330.{}", b"whsec_x"
    replayed = {"X-Hub-Signature-256": f"sha256={hmac.new(secret, body, sha256).hexdigest()}"}
    assert flaw_of_signature(replayed, [body], secret, SIGNED_S) != ""


@pytest.mark.parametrize(
    "headers",
    [
        {},
        {"X-Gitlab-Token": ""},
        {"X-Gitlab-Token": "\udcff"},
        {"Stripe-Signature": "t=,v1="},
        {"Stripe-Signature": "v1=\udcff,,=,t=x"},
        {"webhook-signature": "v1,", "webhook-timestamp": "\u00b2"},
    ],
)
def test_a_malformed_signature_is_invalid(headers: dict[str, str]) -> None:
    assert flaw_of_signature(headers, [b"{}"], b"top", 0) != ""
