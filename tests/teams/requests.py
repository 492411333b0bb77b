"""Requests to the routes of the route table, and their answers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from peercron.http_api.route_table import ROUTES

ENDPOINTS = {route.endpoint.id: route.endpoint for route in ROUTES}


@dataclass(frozen=True)
class Request:
    route: str
    #: The parameters of the path and of the query.
    parameters: dict[str, Any] = field(default_factory=dict)
    body: Any = None

    @property
    def method(self) -> str:
        return ENDPOINTS[self.route].method

    @property
    def target(self) -> str:
        template = ENDPOINTS[self.route].template
        path = template.format_map({name: quote(str(value), safe="") for name, value in self.parameters.items()})
        query = {name: value for name, value in self.parameters.items() if f"{{{name}}}" not in template}
        return f"{path}?{urlencode(query)}" if query else path

    @property
    def text(self) -> str:
        return "" if self.body is None else json.dumps(self.body)

    def but(self, **parameters: Any) -> Request:
        return replace(self, parameters=self.parameters | parameters)

    def mixed_with(self, other: Request) -> Iterator[Request]:
        """Yield this request with one name or id of the other, such as an own lock with a foreign token."""
        for name, value in other.parameters.items():
            if value != self.parameters.get(name):
                yield self.but(**{name: value})
        for name, value in other.body.items() if isinstance(other.body, dict) else ():
            if value != self.body.get(name):
                yield replace(self, body=self.body | {name: value})

    def __str__(self) -> str:
        return f"{self.method} {self.target} {self.text:.400}".strip()


def request(route: str, body: Any = None, /, **parameters: Any) -> Request:
    if route in ("planJobs", "applyJobs") and "prune" not in parameters:  # all jobs of the plays have one task
        parameters.setdefault("keep", 1)
    return Request(route, parameters, body)


class Answer(NamedTuple):
    status: int
    headers: dict[str, str]
    text: str

    @property
    def json(self) -> Any:
        return json.loads(self.text)
