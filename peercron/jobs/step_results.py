"""`ctx.results` of a step that has more than dicts."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping
from typing import Any

log = logging.getLogger("peercron.jobs.functions")  # applications configure their log by this name


class StepResults(dict[str, Any]):
    """The results by step. A value that is no dict is found only by its name, so a loop over all results gets dicts."""

    others: Mapping[str, Any] = {}

    def __missing__(self, name: str) -> Any:
        return self.others[name]

    def __contains__(self, name: object) -> bool:
        return super().__contains__(name) or name in self.others

    def get(self, name: str, default: Any = None, /) -> Any:
        if name in self.others and isinstance(default, dict):  # the step goes on to read the keys of a dict
            log.warning('%s has returned no dict, so `get` gives its default: read it as ctx.results["%s"]', name, name)
            return default
        return self[name] if name in self else default  # noqa: SIM401 - this is `get`

    def pop(self, name: str, /, *default: Any) -> Any:
        return self.others[name] if name in self.others else super().pop(name, *default)

    def __bool__(self) -> bool:
        return True

    def __iter__(self) -> Iterator[str]:
        return iter(self._all())

    def keys(self) -> Any:
        return self._all().keys()

    def values(self) -> Any:
        return self._all().values()

    def items(self) -> Any:
        return self._all().items()

    def _all(self) -> dict[str, Any]:
        if not vars(self).get("has_warned"):
            vars(self)["has_warned"], name = True, next(iter(self.others))
            log.warning(
                'a loop over ctx.results leaves out a value that is no dict: read it as ctx.results["%s"]', name
            )
        return dict(super().items())


def results_for_run(found: dict[str, Any]) -> dict[str, Any]:
    """Return `ctx.results`, from the results that the run has got."""
    others = {name: value for name, value in found.items() if not isinstance(value, dict)}
    if not others:
        return found
    results = StepResults({name: value for name, value in found.items() if name not in others})
    results.others = others
    return results
