"""Checks that requests and responses match the OpenAPI document. `Site.ask` does this for every exchange."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any
from urllib.parse import parse_qsl, quote

import msgspec
from jsonschema_rs import Draft202012, Draft202012Validator, Registry

from peercron.formats.api.endpoint import Endpoint
from peercron.http_api.app import ROUTES
from peercron.http_api.openapi.document import document

#: The document as a client reads it.
DOCUMENT: dict[str, Any] = msgspec.json.decode(msgspec.json.encode(document(ROUTES)))
_URI = "urn:openapi"
_REGISTRY = Registry([(_URI, DOCUMENT)], draft=Draft202012)
_PLACE = re.compile(r"\{(\w+)(?::((?:[^{}]|\{[^{}]*\})+))?\}")


def check_exchange(
    method: str, path: str, status: int, headers: Mapping[str, str], body: bytes, sent: Any, kind: str = ""
) -> None:
    """Raise AssertionError if the response, or an accepted request, does not match the document.

    Args:
        path: with its query.
        sent: the parsed JSON of the request body. None: the body is not checked.
        kind: the content type of `sent`. Default: application/json.
    """
    path, _, query = path.partition("?")
    route = _route_of("GET" if method == "HEAD" else method, path)
    if route is None:
        has_invalid_name = status == 422 and path.startswith(("/v1/locks/", "/v1/queues/"))
        assert status in (404, 405) or has_invalid_name, (
            f"{method} {path} is not a route, but the response has status {status}"
        )
        return
    where = _pointer("paths", route.template, route.method.lower())
    if status < 400:
        _check_query(where, query)
        _check_body(where, sent, kind)
    _check_response(where, status, headers, body if method != "HEAD" else b"")


def check_schema(shape: str, value: Any) -> None:
    """Check a value against the schema with this name."""
    _validate(_pointer("components", "schemas", shape), msgspec.json.decode(msgspec.json.encode(value)))


def check_example(method: str, path: str, body: Any) -> None:
    """Check an example of a request body against the schema of its operation."""
    _check_body(_pointer("paths", path, method.lower()), body, "")


def check_line(shape: str, line: Any) -> None:
    """Check one message of a stream. `shape` is the schema of the server-sent event that has this message as data."""
    _validate(_pointer("components", "schemas", shape, "properties", "data", "contentSchema"), line)


def _check_response(where: str, status: int, headers: Mapping[str, str], body: bytes) -> None:
    answers = _find(where)["responses"]
    assert str(status) in answers, f"{where} does not document status {status}: {body.decode('utf-8', 'replace')}"
    at = _follow_reference(f"{where}/responses/{status}")
    for name, header in _find(at)["headers"].items():
        required = _find(header["$ref"].removeprefix("#")).get("required")
        assert not required or name in headers, f"{at} requires the header {name}, which is missing"
    if not body:
        return
    kind = headers.get("Content-Type", "").partition(";")[0]
    contents = _find(at).get("content", {})
    assert kind in contents, f"{at} does not document the content type {kind}"
    if kind.endswith("json"):
        _validate(f"{at}/content/{_escaped(kind)}/schema", msgspec.json.decode(body))


def _check_body(where: str, sent: Any, kind: str) -> None:
    if sent is None or (sent == {} and "requestBody" not in _find(where)):
        return
    contents = _find(where).get("requestBody", {}).get("content", {})
    kind = kind or "application/json"
    assert kind in contents, f"{where} does not document request bodies of type {kind}"
    _validate(f"{where}/requestBody/content/{_escaped(kind)}/schema", sent)


def _check_query(where: str, query: str) -> None:
    parameters = _find(where).get("parameters", ())
    known = {p["name"]: f"{where}/parameters/{n}" for n, p in enumerate(parameters) if "name" in p}
    for name, text in parse_qsl(query, keep_blank_values=True):
        is_number = _find(known[name])["schema"]["type"] == "integer"
        _validate(f"{known[name]}/schema", int(text) if is_number else text)


def _validate(where: str, value: Any) -> None:
    problems = [f"{error.instance_path}: {error.message:.300}" for error in _validator(where).iter_errors(value)]
    assert not problems, f"does not match {where}: {problems}\n{value}"


@cache
def _validator(where: str) -> Draft202012Validator:
    return Draft202012Validator({"$ref": f"{_URI}#{quote(where)}"}, registry=_REGISTRY)


@cache
def _find(where: str) -> Any:
    found: Any = DOCUMENT
    for escaped in where.split("/")[1:]:
        part = escaped.replace("~1", "/").replace("~0", "~")
        found = found[int(part)] if isinstance(found, list) else found[part]
    return found


def _follow_reference(where: str) -> str:
    """Return the target of the reference at this place, or the place itself if there is none."""
    reference: str | None = _find(where).get("$ref")
    return reference.removeprefix("#") if reference else where


def _pointer(*parts: str) -> str:
    return "".join(f"/{_escaped(part)}" for part in parts)


def _escaped(part: str) -> str:
    return part.replace("~", "~0").replace("/", "~1")


@cache
def _patterns() -> tuple[tuple[re.Pattern[str], Endpoint], ...]:
    return tuple((re.compile("".join(_pieces(route.path))), route) for route in (each.endpoint for each in ROUTES))


def _pieces(path: str) -> Iterator[str]:
    at = 0
    for place in _PLACE.finditer(path):
        yield re.escape(path[at : place.start()])
        yield f"(?:{place[2] or '[^{}/]+'})"
        at = place.end()
    yield re.escape(path[at:])


def _route_of(method: str, path: str) -> Endpoint | None:
    """Return the first route that matches, as aiohttp does."""
    return next((r for pattern, r in _patterns() if r.method == method and pattern.fullmatch(path)), None)
