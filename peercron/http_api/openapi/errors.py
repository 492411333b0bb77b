"""Error responses (problem+json), and which of them each kind of route can return."""

from __future__ import annotations

from http import HTTPStatus
from typing import Annotated, Any, Final

from msgspec import UNSET, Meta, UnsetType

from peercron.formats.api.endpoint import Endpoint
from peercron.formats.api.field_types import Count, JsonObject
from peercron.formats.service_steps import ServiceStepView
from peercron.http_api.openapi.operation import body_of
from peercron.http_api.requests.errors import STATUS, title_of

#: HTTP status -> its error codes in addition to those in STATUS. The code `http` is the fallback for errors that
#: aiohttp raises.
_MORE: Final[dict[int, tuple[str, ...]]] = {
    400: ("bad_request", "http"),
    401: ("stale_token",),
    405: ("method_not_allowed",),
    408: ("bad_request",),
    412: ("conflict",),
    415: ("media_type",),
    421: ("misdirected",),
    500: ("internal", "error"),
}
_ALWAYS: Final = frozenset({400, 421, 500})
_WRITES: Final = frozenset({403, 409, 413, 422, 429, 503, 504})


def codes_of(status: int) -> list[str]:
    """Return the values that `code` can have with this status."""
    return [*(code for code, usual in STATUS.items() if usual == status), *_MORE.get(status, ())]


STATUSES: Final = sorted({*map(int, STATUS.values()), *_MORE})
_CODES: Final = sorted({code for status in STATUSES for code in codes_of(status)})


class ProblemItem(JsonObject):
    """A wrong part of a request.

    path: query.limit, header.If-Match, body, or the path of a field in the body
    message: what is wrong with this part
    """

    path: str
    message: str


class ProblemDetails(JsonObject):
    """An error (RFC 9457).

    title: phrase of the HTTP status
    detail: what failed, why, and what to do; for people
    instance: path of the request
    code: name of the error, for programs
    retryable: true if nothing has changed and the same request may succeed later
    errors: parts of the request that are wrong
    steps: what `detail` asks of a service of systemd; missing before release 0.7.0
    reason: for the command line: the code of the cause, followed by the values in `detail`; often missing, and may
        change with each release
    index: present if `code` is `compacted`, which means that the cluster no longer has some of the requested
        changes; the client must list everything again, and then ask for the changes after this index. With
        `unknown_outcome`, it is present if the result of an earlier try may have been dropped, so no retry can succeed
    """

    type: Annotated[str, Meta(pattern="^urn:peercron:problem:")]
    title: str
    status: Annotated[int, Meta(ge=400, le=599)]
    detail: str
    instance: str
    code: Annotated[str, Meta(extra_json_schema={"enum": _CODES})]
    retryable: bool
    errors: list[ProblemItem]
    steps: list[ServiceStepView] | UnsetType = UNSET
    reason: list[str] | UnsetType = UNSET
    index: Count | UnsetType = UNSET


def refusals_of(route: Endpoint[Any, Any]) -> list[int]:
    """Return the statuses of the errors that a route can return."""
    found = set(_ALWAYS)
    if route.method != "GET":
        found |= _WRITES
    elif "consistency" in route.reads.parameters:
        found.add(HTTPStatus.SERVICE_UNAVAILABLE)
    if "{" in route.path:
        found.add(HTTPStatus.NOT_FOUND)
    if (body := body_of(route)) is not None and "application/json" in body.types:
        found.add(HTTPStatus.UNSUPPORTED_MEDIA_TYPE)
    if "{namespace}" in route.path:
        found.add(HTTPStatus.UNPROCESSABLE_ENTITY)
    if route.scope is not None:
        found |= {HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN}
    if route.of_run is not None:
        found.add(HTTPStatus.UNAUTHORIZED)
    if "If-Match" in route.headers or route.method == "DELETE":
        found.add(HTTPStatus.PRECONDITION_FAILED)
    return sorted(found.union(route.extra_errors).difference(route.missing_errors))


def response_of(status: int) -> dict[str, Any]:
    """Return the description of the error response with this status, for the OpenAPI document."""
    codes = ", ".join(codes_of(status))
    return {"description": f"{title_of(status)}: {codes}"}
