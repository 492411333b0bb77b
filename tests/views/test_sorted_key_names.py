"""The names of keys are listed completely and in order, even if their cached order is out of date."""

from __future__ import annotations

import random

import pytest

from peercron.core.commands.shared_state import DeleteKey, PutKey
from peercron.views import pagination
from peercron.views.pagination import names_after, sort_keys
from tests.core.builders import cluster, done


def test_names_are_complete_and_in_order_while_keys_come_and_go(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pagination, "SORTED_AT_ONCE", 8)
    state, rng = cluster("a"), random.Random(1)
    for step in range(1_500):
        name = f"k{rng.randrange(60)}"
        if name in state.keys.get("n", {}) and rng.random() < 0.6:
            done(state, DeleteKey("n", name))
        else:
            done(state, PutKey("n", name, b""))
        if step % 7 == 0:
            pauses = 0
            for _ in sort_keys(state, "n"):
                # Other commands may run while `sort_keys` pauses.
                done(state, PutKey("n", f"k{rng.randrange(60)}", b""))
                pauses += 1
            cached = state.key_orders["n"].names if pauses else []
            assert list(cached) == sorted(set(cached) & set(state.keys["n"])), "no name is deleted or comes twice"
        after = rng.choice(("", "k3", "k45", "z"))
        assert list(names_after(state, "n", after)) == sorted(key for key in state.keys.get("n", {}) if key > after)
    assert state.key_orders["n"].names, "the test must use the cached order"


def test_the_order_is_cached_only_while_many_names_are_missing_from_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pagination, "SORTED_AT_ONCE", 4)
    state, cached = cluster("a"), []
    for name in "hgfedcba":
        done(state, PutKey("n", name, b""))
        list(sort_keys(state, "n"))
        cached.append("".join(state.key_orders["n"].names) if "n" in state.key_orders else "")
    assert cached == ["", "", "", "efgh", "efgh", "efgh", "efgh", "abcdefgh"]


def test_no_order_is_cached_for_a_namespace_that_loses_its_last_key(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pagination, "SORTED_AT_ONCE", 2)
    state = cluster("a")
    for name in "ab":
        done(state, PutKey("n", name, b""))
    steps = sort_keys(state, "n")
    next(steps)
    for name in "ab":
        done(state, DeleteKey("n", name))
    assert list(steps) != []
    assert state.key_orders == {}


def test_many_names_are_sorted_in_several_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pagination, "SORTED_AT_ONCE", 2)
    state = cluster("a")
    for name in "fedcba":
        done(state, PutKey("n", name, b""))
    assert len(list(sort_keys(state, "n"))) >= 7, "at first, after each pair of new names, and after each merged pair"
