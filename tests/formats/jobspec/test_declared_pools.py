"""The pool in the table of a Python job."""

import pytest

from peercron.core.model.pools import Rate
from peercron.core.model.resources import DeclaredPool
from peercron.errors import ConfigError
from peercron.formats.jobspec.declared_pools import contradictions, split_pool


def table(target="app:a", **fields):
    return {"class": target, "pool": {"name": "api", "size": 10, "rate": None} | fields}


def test_a_declared_pool_leaves_its_name_in_the_table():
    plain = {"class": "app:a", "pool": "api"}
    assert split_pool(table(rate="14/s")) == (plain, DeclaredPool("api", 10, rate=Rate(14, 1_000)))
    assert split_pool(plain) == (plain, None)


@pytest.mark.parametrize(
    ("key", "value"), [("rate", 14), ("rate", "0/s"), ("size", "14/s"), ("size", -1), ("name", "A b"), ("owner", "ops")]
)
def test_a_wrong_field_is_named(key, value):
    with pytest.raises(ConfigError) as caught:
        split_pool(table(**{key: value}))
    assert [each.path for each in caught.value.problems] == ["pool" if key == "owner" else f"pool.{key}"]


def test_only_other_limits_for_the_same_name_contradict():
    tables = [table("a", rate="1/m"), table("b", rate="1/60s"), table("c", name="db"), table("d", size=-1), {}]
    assert contradictions(tables) == {}
    found = contradictions([*tables, table("e")])
    assert list(found) == ["a", "b", "e"]
    assert "size 10 and rate 1/m in a, but size 10 in e" in found["b"]
