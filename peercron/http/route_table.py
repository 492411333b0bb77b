"""The table of routes: all that the modules in `routes` serve."""

from __future__ import annotations

from collections.abc import Iterator
from importlib import import_module
from pkgutil import iter_modules
from typing import Final

from peercron.http import routes
from peercron.http.request_parameters import Route


def _served() -> Iterator[Route]:
    for found in iter_modules(routes.__path__):
        module = import_module(f"{routes.__name__}.{found.name}")
        yield from (each for each in vars(module).values() if isinstance(each, Route))


def _fixed_end(route: Route) -> int:
    """Return the length of the path after its last parameter."""
    return len(route.endpoint.path.rpartition("}")[2])


#: The first matching route handles a request, and a parameter may contain slashes. So /v1/runs/{id}/log must come
#: before /v1/runs/{id}.
ROUTES: Final = tuple(sorted(dict.fromkeys(_served()), key=_fixed_end, reverse=True))
