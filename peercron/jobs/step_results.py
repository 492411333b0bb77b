"""`ctx.results` of a step that has more than dicts, or that lacks a result which an earlier step has left."""

from __future__ import annotations

import inspect
import json
import logging
from collections.abc import Iterator, Mapping
from typing import Any, Final, SupportsIndex

from peercron import errors
from peercron.core.names import ANY_STEP, RESULTS_DROPPED, RESULTS_MISSING
from peercron.jobs.bytecode import names_in

_ADVICE: Final = "return short JSON, and keep long data elsewhere; to go on without it, check ctx.results_missing"

log = logging.getLogger("peercron.jobs.functions")  # applications configure their log by this name


class ResultDropped(errors.ResultDropped, KeyError):
    """The result of an earlier step was dropped. `ctx.results[name]` has always raised KeyError for it."""

    __str__ = Exception.__str__


class Gaps:
    """The results that a run lacks; `core.queries.flows.step_results.EarlierResults.gaps` has the form."""

    def __init__(self, told: Mapping[str, Mapping[str, str]]) -> None:
        self.objects, self.values, self.parts = (told.get(kind, {}) for kind in ("objects", "values", "parts"))
        #: True: the step looks at `ctx.results_missing`, and so decides itself what a gap means.
        self.are_expected = False

    def why(self, name: Any) -> str:
        """Return why the run lacks the result of this step, or "" if the step has left none."""
        return self.objects.get(name) or self.values.get(name) or self.objects.get(ANY_STEP, "")

    def check(self, why: str) -> None:
        """Raise ResultDropped if there is a reason, unless the step expects gaps."""
        if why and not self.are_expected:
            raise errors.ResultDropped(f"{why}; {_ADVICE}")


class DroppedResult:
    """The key and the value of an entry that stands for the dropped results, for C code that reads a dict directly.

    `json.dumps` asks only a dict with entries for its `items`. Other encoders never ask, and refuse this type.
    """

    def __repr__(self) -> str:
        return "<dropped>"


_DROPPED: Final[Any] = DroppedResult()


class StepResults(dict[str, Any]):
    """The results by step. A read whose answer would be wrong for a dropped result raises ResultDropped.

    A value that is no dict is found only by its name, so a step that goes through all results gets dicts.
    """

    gaps = Gaps({})
    others: Mapping[str, Any] = {}

    def __missing__(self, name: str) -> Any:
        if name in self.others:
            return self.others[name]
        if why := self.gaps.why(name):
            raise ResultDropped(f"{why}; {_ADVICE}")
        raise KeyError(name)

    def __contains__(self, name: object) -> bool:
        if super().__contains__(name) or name in self.others:
            return True
        self.gaps.check(self.gaps.why(name))
        return False

    def get(self, name: str, default: Any = None, /) -> Any:
        is_other = name in self.others or name in self.gaps.values
        if is_other and isinstance(default, dict):  # the step goes on to read the keys of a dict
            log.warning('%s has returned no dict, so `get` gives its default: read it as ctx.results["%s"]', name, name)
            return default
        return self[name] if name in self else default  # noqa: SIM401 - this is `get`

    def pop(self, name: str, /, *default: Any) -> Any:
        return self.others[name] if name in self and name in self.others else super().pop(name, *default)

    def __bool__(self) -> bool:
        return bool(self.others or len(self))

    def __len__(self) -> int:
        return len(self._all())

    def __iter__(self) -> Iterator[str]:
        return iter(self._all())

    def __reversed__(self) -> Iterator[str]:
        return reversed(self._all())

    def __eq__(self, other: object) -> bool:
        return self._all() == other

    def __ne__(self, other: object) -> bool:
        return self._all() != other

    __hash__ = None

    def copy(self) -> dict[str, Any]:
        return self._all()

    def __or__(self, other: Any) -> Any:
        return self._all() | other

    def keys(self) -> Any:
        return self._all().keys()

    def values(self) -> Any:
        return self._all().values()

    def items(self) -> Any:
        return self._all().items()

    def _all(self) -> dict[str, Any]:
        self.gaps.check(next(iter(self.gaps.objects.values()), ""))
        if self.others and not vars(self).get("has_warned"):
            vars(self)["has_warned"], name = True, next(iter(self.others))
            log.warning(
                'a loop over ctx.results leaves out a value that is no dict: read it as ctx.results["%s"]', name
            )
        return dict(super().items())


class PartResults(list[Any]):
    """The results of the parts of a step, of which some were dropped. Each None may stand for such a result."""

    gaps, why = Gaps({}), ""

    def __getitem__(self, at: Any) -> Any:
        found = super().__getitem__(at)
        if None in (found if isinstance(at, slice) else [found]):
            self.gaps.check(self.why)
        return found

    def __iter__(self) -> Iterator[Any]:
        parts: list[Any] = self[:]
        return iter(parts)

    def __reversed__(self) -> Iterator[Any]:
        return iter([*self][::-1])

    def __add__(self, other: Any) -> Any:
        return [*self] + other  # noqa: RUF005 - as for a list, the other must be one

    def __radd__(self, other: Any) -> Any:
        return other + [*self]  # noqa: RUF005 - as in `__add__`

    def copy(self) -> list[Any]:
        return [*self]

    def pop(self, at: SupportsIndex = -1, /) -> Any:
        if super().__len__():
            self[at]
        return super().pop(at)


def results_for_run(found: dict[str, Any], variables: Mapping[str, str]) -> dict[str, Any]:
    """Return `ctx.results`, from the results that the run has got and from its variables."""
    others = {name: value for name, value in found.items() if not isinstance(value, dict)}
    if not others and RESULTS_DROPPED not in variables:
        return found
    results = StepResults({name: value for name, value in found.items() if name not in others})
    results.others, results.gaps = others, Gaps(json.loads(variables.get(RESULTS_DROPPED, "{}")))
    if results.gaps.objects:
        results[_DROPPED] = _DROPPED
    for name, why in results.gaps.parts.items():
        if isinstance(result := found.get(name), dict) and isinstance(result.get("parts"), list):
            parts = result["parts"] = PartResults(result["parts"])
            parts.gaps, parts.why = results.gaps, why
    return results


def expect_gaps(results: object) -> None:
    """Let a step read its results as they are, because it looks at `ctx.results_missing`."""
    if isinstance(results, StepResults):
        results.gaps.are_expected = True
        dict.pop(results, _DROPPED, None)


def expect_gaps_if_checked(results: object, kind: type) -> None:
    """Call `expect_gaps` if the code of the job has a check. It may come only after the step has read a result."""
    if isinstance(results, StepResults):
        own = [each for base in kind.__mro__ for each in vars(base).values()]
        functions = [each.__func__ if isinstance(each, staticmethod | classmethod) else each for each in own]
        if {"results_missing", RESULTS_MISSING} & names_in(filter(inspect.isfunction, functions)):
            expect_gaps(results)
