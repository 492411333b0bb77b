"""Access tokens are random, and the credential of root expires."""

from __future__ import annotations

import hashlib

import pytest

from peercron.formats.api.credentials import (
    ROOT_MS,
    digest_of,
    fresh_token,
    is_root_credential,
    is_token,
    root_credential,
)

NOW = 1_800_000_000_000


def test_tokens_are_unique_and_recognisable() -> None:
    tokens = {fresh_token() for _ in range(100)}
    assert len(tokens) == 100
    assert all(is_token(token) and len(token) == 44 for token in tokens)
    assert not any(is_token(text) for text in ("", "pcr_", "pcr_" + "0" * 39, "pcr_" + "0" * 41, "PCR_" + "0" * 40))


def test_the_digest_is_sha_256() -> None:
    assert digest_of("pcr_0") == hashlib.sha256(b"pcr_0").digest()
    assert len(digest_of("\udcff")) == 32  # an HTTP header may contain such a character


@pytest.mark.parametrize(
    ("later_ms", "valid"), [(0, True), (ROOT_MS - 1, True), (ROOT_MS, False), (-ROOT_MS, True), (-ROOT_MS - 1, False)]
)
def test_the_credential_of_root_is_valid_for_minutes_even_if_clocks_differ(later_ms: int, valid: bool) -> None:
    assert is_root_credential(root_credential(b"s", "peercron", NOW), b"s", "peercron", NOW + later_ms) is valid


def test_the_credential_of_root_fits_one_secret_and_one_cluster() -> None:
    mine = root_credential(b"s", "peercron", NOW)
    later = mine.replace(str(NOW + ROOT_MS), str(NOW + ROOT_MS + 1))
    assert later != mine
    for text, secret, cluster in ((mine, b"t", "peercron"), (mine, b"s", "payroll"), (later, b"s", "peercron")):
        assert not is_root_credential(text, secret, cluster, NOW)
    assert not is_root_credential(root_credential(b"", "peercron", NOW), b"", "peercron", NOW)
