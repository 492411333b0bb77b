"""Describes the requests, responses and errors of a route.

The route's summary comes from the docstring of its handler, unless `Operation.summary` replaces it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from peercron.api.endpoint import ANYTHING as ANYTHING
from peercron.api.endpoint import JSON as JSON
from peercron.api.endpoint import TEXT as TEXT
from peercron.api.endpoint import Content as Content


@dataclass(frozen=True, slots=True)
class Operation:
    """The requests and responses of a route.

    Args:
        id: the operationId in the document.
        responses: status -> type of the JSON, or a Content. Successful responses only.
        body: type of the JSON in the request, or a Content. None: the route takes no body.
        headers: request headers of this route, besides those of every write.
        parameters: name -> schema, for parameters whose meaning differs from the one in `parameters.py`.
        extra_errors: error statuses of this route, besides those that `errors.refusals_of` infers.
        missing_errors: error statuses that `errors.refusals_of` infers, but that this route never returns.
        of_run: True if every request needs the PEERCRON_TOKEN of an attempt, False if only some requests need it, and
            None if the route never needs it.
        summary: text to use instead of the handler's docstring, for routes that share one handler.
    """

    id: str
    responses: Mapping[int, Any]
    body: Any = None
    headers: tuple[str, ...] = ()
    parameters: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    extra_errors: frozenset[int] = frozenset()
    missing_errors: frozenset[int] = frozenset()
    of_run: bool | None = None
    summary: str = ""
    query: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)

    @property
    def contents(self) -> Mapping[int, Content]:
        return {status: content_of(content) for status, content in self.responses.items()}


def content_of(content: Any) -> Content:
    """Wrap the type of a JSON body in a Content. A Content is returned as it is."""
    return content if isinstance(content, Content) else Content(content)


def optional(json_type: Any) -> Content:
    """Return a JSON body that a request may omit."""
    return Content(json_type, required=False)
