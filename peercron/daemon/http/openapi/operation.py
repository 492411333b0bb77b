"""The query, the body and the responses of an endpoint, as they follow from its two types."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from peercron.daemon.http.openapi.queries import query_schemas
from peercron.formats.api.endpoint import Content, Endpoint, NoFields
from peercron.formats.api.field_types import Query
from peercron.formats.api.parameters import ReadQuery


def query_of(endpoint: Endpoint[Any, Any]) -> dict[str, dict[str, Any]]:
    """Return name -> schema for each parameter of the query."""
    reads = {name: schema for name, schema in query_schemas(ReadQuery).items() if name in endpoint.reads.parameters}
    return reads | (query_schemas(endpoint.takes) if issubclass(endpoint.takes, Query) else {})


def body_of(endpoint: Endpoint[Any, Any]) -> Content | None:
    """Return the body of the request, or None if there is none."""
    takes = endpoint.takes
    if endpoint.body is not None or issubclass(takes, Query | NoFields):
        return endpoint.body
    return Content(takes, example=endpoint.example, required=any(f.required for f in msgspec.structs.fields(takes)))


def responses_of(endpoint: Endpoint[Any, Any]) -> Mapping[int, Content]:
    """Return status -> content for each successful response."""
    return endpoint.responses or {endpoint.status: Content(endpoint.returns)}
