"""The OpenAPI document is complete and valid, matches the server, and is served without a leader."""

from __future__ import annotations

import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
from openapi_spec_validator import validate

from peercron import __version__
from peercron.formats.api.endpoint import JSON
from peercron.formats.api.jobs import VIEW_FIELDS
from peercron.formats.jobspec import conversion
from peercron.http_api.app import ROUTES
from peercron.http_api.openapi.document import TAG_OF
from peercron.http_api.requests import body_fields
from tests.http_api.conftest import Site
from tests.http_api.openapi_check import DOCUMENT, check_example, check_schema
from tests.style.project_tools import ROOT


def operations() -> list[tuple[str, dict[str, Any]]]:
    return [
        (f"{method.upper()} {path}", operation)
        for path, methods in DOCUMENT["paths"].items()
        for method, operation in methods.items()
    ]


def test_exactly_the_existing_routes_are_described() -> None:
    assert sorted(key for key, _ in operations()) == sorted(
        f"{route.endpoint.method} {route.endpoint.template}" for route in ROUTES
    )


def test_every_declared_endpoint_has_one_handler() -> None:
    assert sorted(route.endpoint.id for route in ROUTES) == sorted(each.id for each in TAG_OF)


def test_the_document_is_valid_openapi() -> None:
    validate(DOCUMENT)


def keywords(part: Any) -> Iterator[dict[str, Any]]:
    """Yield each object of the document from which a generator makes code."""
    if isinstance(part, dict):
        yield part
        inner = [value for key, value in part.items() if key not in ("properties", "example", "then", "not")]
        part = [*inner, *part.get("properties", {}).values()]
    for each in part if isinstance(part, list) else ():
        yield from keywords(each)


def test_the_document_has_no_form_that_breaks_a_generated_client() -> None:
    for each in keywords(DOCUMENT):
        assert not {"default", "oneOf"} & each.keys(), each
        assert each.get("type") not in ("integer", "number") or each["format"] in ("int64", "double"), each
        assert not any("anyOf" in branch for branch in each.get("anyOf", ())), each
        assert not any(field.get("type") == "null" for field in each.get("properties", {}).values()), each


def test_the_types_constructors_and_constants_of_a_go_client_have_different_names() -> None:
    schemas = DOCUMENT["components"]["schemas"]
    names = Counter(prefix + name for name in schemas for prefix in ("", "New", "Nullable"))
    names.update(name for each in schemas.values() if "enum" in each for name in each["x-enum-varnames"])
    assert [name for name, count in names.items() if count > 1] == []


@pytest.mark.parametrize(
    ("shape", "value"),
    [
        ("RunId", {"id": "1/m2", "unknown": 1}),
        ("JobPut", {}),
        ("JobPut", {"shell": "true", "command": ["true"]}),
        ("JobPut", {"shell": "true", "env_file": {"file": "a", "env": "B"}}),
        ("JobPut", {"shell": "true", "params": {"a": []}}),
        ("ItemBody", {"payload": 1, "payload_base64": ""}),
    ],
)
def test_the_document_refuses_what_the_types_of_a_generated_client_may_allow(shape: str, value: Any) -> None:
    with pytest.raises(AssertionError, match="does not match"):
        check_schema(shape, value)


def test_every_operation_has_a_unique_id_and_a_summary() -> None:
    twice = [name for name, count in Counter(o["operationId"] for _, o in operations()).items() if count > 1]
    assert twice == []
    assert [key for key, operation in operations() if not operation.get("summary", "")[:1].isalpha()] == []


@pytest.mark.parametrize(
    ("key", "operation"), [(key, o) for key, o in operations() if JSON in o.get("requestBody", {}).get("content", {})]
)
async def test_the_documented_fields_are_those_that_the_server_accepts(
    site: Site, monkeypatch: pytest.MonkeyPatch, key: str, operation: dict[str, Any]
) -> None:
    """For an unknown field, the server calls `nearest` with all fields that it accepts. So the test replaces `nearest`
    to find out these fields.
    """
    schema = operation["requestBody"]["content"][JSON]["schema"]
    if "$ref" not in schema:  # the body may be any JSON
        return
    asked: list[tuple[str, ...]] = []
    for module in (body_fields, conversion):
        monkeypatch.setattr(module, "nearest", lambda word, known: asked.append(tuple(known)) or "")
    method, path = re.sub(r"\{\w+\}", "1", key).split()
    await site.put_job("1")
    answer = await site.ask(method, path, {"no such field": 1})
    assert answer.status == 422
    documented = set(DOCUMENT["components"]["schemas"][schema["$ref"].rpartition("/")[2]]["properties"])
    assert documented - (VIEW_FIELDS if "jobs" in key else set()) == set(asked[0])


def test_examples_match_their_schemas() -> None:
    found = 0
    for key, operation in operations():
        example = operation.get("requestBody", {}).get("content", {}).get(JSON, {}).get("example")
        if example is not None:
            method, path = key.split()
            check_example(method, path, example)
            found += 1
    assert found


@pytest.mark.processes
def test_the_server_starts_without_importing_the_description() -> None:
    """Importing and building the description would delay the start of a node."""
    program = "import sys, peercron.http_api.app; print([m for m in sys.modules if '.http.openapi' in m])"
    assert subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True, capture_output=True).stdout == b"[]\n"


async def test_the_document_is_served_without_a_leader_and_with_an_etag(site: Site) -> None:
    site.node.has_leader = False
    answer = await site.get("/openapi.json")
    assert (answer.status, answer.json["openapi"], answer.json["info"]["version"]) == (200, "3.1.0", __version__)
    assert answer.json == DOCUMENT
    again = await site.get("/openapi.json", headers={"If-None-Match": answer.headers["ETag"]})
    assert (again.status, again.body) == (304, b"")
    assert (await site.get("/openapi.json", headers={"If-None-Match": '"other"'})).status == 200
