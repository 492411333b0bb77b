"""Each attempt of a run has its own credential. Every node with the cluster's secret can compute it."""

from __future__ import annotations

import pytest

from peercron.formats.api.credentials import (
    attempt_of_credential,
    is_run_credential,
    parse_run_credential,
    run_credential,
)

MINE = (b"secret", "peercron", "7f/1700000000000", 42)


def test_every_node_computes_the_same_credential() -> None:
    assert run_credential(*MINE) == run_credential(*MINE)
    assert is_run_credential(run_credential(*MINE), *MINE)


@pytest.mark.parametrize(
    "other",
    [
        (b"other", "peercron", "7f/1700000000000", 42),
        (b"secret", "payroll", "7f/1700000000000", 42),
        (b"secret", "peercron", "7f/1700000000001", 42),
        (b"secret", "peercron", "7f/1700000000000", 43),
        (b"secret", "peercron", "2 7f/1700000000000", 4),
        (b"", "peercron", "7f/1700000000000", 42),
    ],
)
def test_a_credential_is_valid_for_one_attempt_only(other: tuple[bytes, str, str, int]) -> None:
    assert not is_run_credential(run_credential(*other), *MINE)


def test_without_a_secret_each_run_still_has_its_own_credential() -> None:
    assert run_credential(b"", "peercron", "7f/1", 1) != run_credential(b"", "peercron", "7f/2", 1)


def test_invalid_texts_are_refused() -> None:
    for text in ("", "ü", "\udcff", run_credential(*MINE)[:-1]):
        assert not is_run_credential(text, *MINE)


def test_a_credential_names_its_attempt() -> None:
    mine = run_credential(*MINE)
    assert attempt_of_credential(mine, b"secret", "peercron") == parse_run_credential(mine) == ("7f/1700000000000", 42)
    assert attempt_of_credential(mine, b"other", "peercron") is None


@pytest.mark.parametrize("text", ["", "pcr_run_", "pcr_run_a_b_c", "pcr_run_a_1", "pcr_0123", "pcr_run_a_\u0661_x"])
def test_other_texts_name_no_attempt(text: str) -> None:
    assert attempt_of_credential(text, b"secret", "peercron") is None
