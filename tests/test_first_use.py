"""Python's own dataclass and pattern are the oracle for those that are compiled at their first use."""

import copy
import dataclasses
import inspect
import itertools
import re
import sys
from importlib import import_module
from pkgutil import walk_packages

import pytest

import peercron
from peercron import first_use

OPTIONS = ("frozen", "slots", "eq", "kw_only")


def rows(options, of_base, decorator):
    @of_base(**options)
    class Base:
        x: int
        hidden: str = dataclasses.field(default="secret", repr=False, compare=False)

    @decorator(**options)
    class Row(Base):
        more: tuple = dataclasses.field(default_factory=tuple)
        fixed: int = dataclasses.field(default=7, init=False)
        _: dataclasses.KW_ONLY
        late: int = 3

        def __post_init__(self):
            if self.x < 0:
                raise ValueError(self.x)

    return Base, Row


def outcome(action):
    try:
        return repr(action())
    except (TypeError, ValueError, AttributeError) as error:
        return type(error)


def behaviour(base, row):
    one = row(x=1)
    actions = (
        lambda: (one, base(x=1), inspect.signature(row)),
        lambda: (one == row(x=1, hidden=""), one == row(x=2), one == base(x=1), one != row(x=1)),
        lambda: hash(one) == hash(row(x=1)),
        lambda: row(1),
        row,
        lambda: row(x=-1),
        lambda: row(1, "", (), 4),
        lambda: dataclasses.replace(one, late=9),
        lambda: (copy.copy(one), copy.deepcopy(one)),
        lambda: (hasattr(one, "__dict__"), row.__match_args__),
        lambda: setattr(one, "x", 5),
        lambda: delattr(one, "late"),
    )
    return [outcome(action) for action in actions]


@pytest.mark.parametrize("flags", [*itertools.product((False, True), repeat=len(OPTIONS))], ids=str)
def test_a_class_behaves_like_a_dataclass(flags):
    options = dict(zip(OPTIONS, flags, strict=True))
    expected = behaviour(*rows(options, dataclasses.dataclass, dataclasses.dataclass))
    for decorators in itertools.product((first_use.dataclass, dataclasses.dataclass), repeat=2):
        assert behaviour(*rows(options, *decorators)) == expected


@first_use.dataclass(frozen=True, slots=True)
class Named:
    name: str

    def __repr__(self):
        return "its own"


def test_a_class_keeps_its_own_method():
    assert repr(Named("a")) == "its own"


def test_a_pattern_is_compiled_at_its_first_use():
    broken, word = first_use.lazy_pattern("("), first_use.lazy_pattern(r"(?P<word>[a-z]+)", re.IGNORECASE)
    assert word.search("1 Ab")["word"] == "Ab"
    assert word.sub("x", "1 Ab") == "1 x"
    with pytest.raises(re.error):
        broken.match("")


def test_every_class_and_pattern_of_peercron_compiles():
    optional = ("peercron.contrib", "peercron.testing")
    names = [each.name for each in walk_packages(peercron.__path__, "peercron.", onerror=lambda _: None)]
    patterns = classes = 0
    for name in names:
        if name.startswith(optional) or name.endswith("__main__"):
            continue
        for value in vars(sys.modules.get(name) or import_module(name)).values():
            if isinstance(value, first_use.lazy_pattern):
                patterns += value.groups >= 0
            elif isinstance(value, type) and vars(value).get("__dataclass_fields__") is not None:
                classes += callable(value.__init__)
    assert patterns > 50
    assert classes > 100
