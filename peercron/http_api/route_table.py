"""The table of routes: all that the modules in `routes` serve."""

from __future__ import annotations

import re
from collections.abc import Iterator
from importlib import import_module
from inspect import unwrap
from pkgutil import walk_packages
from types import CodeType
from typing import Final

from peercron.http_api import routes
from peercron.http_api.parsing.request_parameters import Route


def _served() -> Iterator[Route]:
    for found in walk_packages(routes.__path__, f"{routes.__name__}."):
        module = import_module(found.name)
        yield from (each for each in vars(module).values() if isinstance(each, Route))


def _fixed_end(route: Route) -> int:
    """Return the length of the path after its last parameter."""
    return len(route.endpoint.path.rpartition("}")[2])


#: The first matching route handles a request, and a parameter may contain slashes. So /v1/runs/{id}/log must come
#: before /v1/runs/{id}.
ROUTES: Final = tuple(sorted(dict.fromkeys(_served()), key=_fixed_end, reverse=True))


def route_names() -> dict[CodeType, str]:
    """Return the code of each handler with the name of its route, such as "GET /v1/jobs/{name}".

    If several routes share their code, the name lists all of them.
    """
    without_patterns = re.compile(r"\{(\w+):(?:[^{}]|\{[^{}]*\})*\}")
    names: dict[CodeType, str] = {}
    for route in ROUTES:
        code, name = unwrap(route.handler).__code__, without_patterns.sub(r"{\1}", route.endpoint.path)
        names[code] = (f"{names[code]} or " if code in names else "") + f"{route.endpoint.method} {name}"
    return names
