"""Builds the OpenAPI 3.1 document from the routes, their handlers' docstrings and their declarations."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Iterator, Mapping
from importlib import import_module
from pkgutil import iter_modules
from types import ModuleType, UnionType
from typing import Any, Final, Union, get_args, get_origin

import msgspec

from peercron.core.model.tokens import SCOPE_DESCRIPTIONS, Scope
from peercron.first_use import dataclass
from peercron.formats import api
from peercron.formats.api.endpoint import JSON, PATH_PARAMETER, Content, Endpoint
from peercron.formats.api.parameters import PATH
from peercron.http_api.auth.callers import RUN_RIGHTS
from peercron.http_api.openapi import job_schemas
from peercron.http_api.openapi.errors import STATUSES, ProblemDetails, refusals_of, response_of
from peercron.http_api.openapi.job_schemas import complete_job_view, show_references_apart
from peercron.http_api.openapi.operation import body_of, field_descriptions, query_of, responses_of, sentences
from peercron.http_api.openapi.portable_schemas import portable, portable_component
from peercron.http_api.openapi.request_headers import HEADERS, WRITE_HEADERS
from peercron.http_api.parsing.request_parameters import Route
from peercron.http_api.requests.errors import title_of
from peercron.version import __version__

_MODULES: Final = [import_module(f"{api.__name__}.{found.name}") for found in iter_modules(api.__path__)]


def _tag(module: ModuleType) -> str:
    """Return the module's `TAG`, or else its name."""
    return getattr(module, "TAG", module.__name__.rpartition(".")[2].replace("_", " "))


def _endpoints(module: ModuleType) -> list[Endpoint[Any, Any]]:
    return [each for each in vars(module).values() if isinstance(each, Endpoint)]


#: Every declared endpoint -> its tag, in the order of their declarations.
TAG_OF: Final = {endpoint: _tag(module) for module in _MODULES for endpoint in _endpoints(module)}
#: Tag -> its description: the docstring of its module.
TAGS: Final[dict[str, str]] = {}
for _module in filter(_endpoints, _MODULES):
    TAGS.setdefault(_tag(_module), _module.__doc__ or "")  # of modules that share a tag, the first describes it
#: Name of a type -> function that extends the type's schema with rules that Python annotations cannot express.
REFINED: Final[Mapping[str, Callable[[dict[str, Any]], None]]] = {
    name: refine for module in (job_schemas, *_MODULES) for name, refine in getattr(module, "REFINED", {}).items()
}

PROBLEM: Final = "application/problem+json"
#: Headers of every response.
_COMMON_HEADERS: Final = {
    "Peercron-Index": ("integer", "index of the state that the response was made from"),
    "Peercron-Term": ("integer", "Raft term"),
    "Peercron-Level": ("integer", "feature level that all members support and use"),
    "Peercron-Leader": ("string", "name of the leader; empty: this node knows none"),
}
_MORE_HEADERS: Final = {
    "ETag": ("string", "revision or digest of the content, for If-Match or If-None-Match"),
    "Location": ("string", "path of the new object"),
    "Retry-After": ("integer", "seconds to wait before sending the same request again"),
    "WWW-Authenticate": ("string", "Bearer"),
    "Peercron-Log": (
        "string",
        "`file` if the text is from the output file; `tail` if it is the end of the output, which the cluster keeps",
    ),
}
#: Status of an error response -> its additional header.
_ERROR_HEADERS: Final = {401: "WWW-Authenticate", 429: "Retry-After", 503: "Retry-After"}

Schema = dict[str, Any]


def document(routes: Iterable[Route]) -> Schema:
    """Return the document for these routes."""
    writer = _DocumentWriter.of(tuple(routes))
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "peercron",
            "version": __version__,
            "summary": "Distributed cron without an external store. Jobs run as long as a majority of the nodes is up.",
            "description": _ABOUT,
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": "/", "description": "any node"}],
        "tags": [{"name": name, "description": doc.strip()} for name, doc in TAGS.items()],
        "paths": writer.paths(),
        "components": writer.components(),
    }


_ABOUT: Final = (
    "Every node serves the whole API. Every GET route also supports HEAD. Any path can return 404 and 405. Errors are "
    "problem+json, with two exceptions: a 503 from /livez or /readyz, and the response to a request that is not valid "
    "HTTP."
)


@dataclass(frozen=True, slots=True)
class _DocumentWriter:
    routes: tuple[Route, ...]
    #: Type -> its schema, which may be a reference to a component.
    schemas: Mapping[Any, Schema]
    #: Name of a component -> its schema.
    named_schemas: Mapping[str, Schema]

    @classmethod
    def of(cls, routes: tuple[Route, ...]) -> _DocumentWriter:
        types = list(dict.fromkeys([ProblemDetails, *(s for route in routes for s in _types(route.endpoint))]))
        schemas, parts = msgspec.json.schema_components(
            types, schema_hook=_anything, ref_template="#/components/schemas/{name}"
        )
        # Generated clients know this schema as "Problem". No other schema refers to it.
        parts["Problem"] = parts.pop(ProblemDetails.__name__) | {"title": "Problem"}
        references = dict(zip(types, schemas, strict=True)) | {ProblemDetails: {"$ref": "#/components/schemas/Problem"}}
        for part in parts.values():
            # A TypedDict cannot say this itself. With additionalProperties, a generated Go client would always refuse
            # the fields that a later release adds.
            if "properties" in part and "additionalProperties" not in part:
                part["unevaluatedProperties"] = False
        for name in ("BatchedResponse", "EventView"):
            del parts[name]["unevaluatedProperties"]
        complete_job_view(parts)
        for name, refine in REFINED.items():
            refine(parts[name])
        show_references_apart(parts)
        return cls(
            routes,
            references,
            {name: portable_component(name, _with_field_descriptions(part)) for name, part in sorted(parts.items())},
        )

    def paths(self) -> dict[str, Schema]:
        found: dict[str, Schema] = {}
        places = {endpoint: place for place, endpoint in enumerate(TAG_OF)}
        for route in sorted(self.routes, key=lambda route: places[route.endpoint]):
            found.setdefault(route.endpoint.template, {})[route.endpoint.method.lower()] = self._operation(route)
        return found

    def components(self) -> Schema:
        return {
            "schemas": self.named_schemas,
            "headers": {
                name: {"schema": portable({"type": kind}), "description": description, "required": True}
                for name, (kind, description) in (_COMMON_HEADERS | _MORE_HEADERS).items()
            },
            "parameters": {
                key: _parameter(schema.get("name", key), "header", schema) for key, schema in HEADERS.items()
            },
            "responses": {f"Problem{status}": self._problem(status) for status in STATUSES},
            "securitySchemes": {
                "token": {"type": "http", "scheme": "bearer", "description": _TOKEN},
                "run": {"type": "http", "scheme": "bearer", "description": _OF_RUN},
            },
        }

    def _operation(self, route: Route) -> Schema:
        endpoint, (summary, description) = route.endpoint, sentences(inspect.getdoc(route.handler) or "")
        entry: Schema = {"operationId": endpoint.id, "summary": summary, "description": description}
        entry["tags"] = [TAG_OF[endpoint]]
        entry["parameters"] = [*_parameters(endpoint)]
        if (body := body_of(endpoint)) is not None:
            entry["requestBody"] = {"required": body.required, "content": self._content(body)}
        contents = responses_of(endpoint)
        entry["responses"] = {str(status): self._response(status, content) for status, content in contents.items()} | {
            str(status): {"$ref": f"#/components/responses/Problem{status}"}
            for status in refusals_of(endpoint)
            if status not in contents
        }
        entry["security"] = [*_security(endpoint)]
        return {key: value for key, value in entry.items() if value}

    def _content(self, content: Content) -> Schema:
        entry = {kind: {"schema": portable(self._schema(json_type))} for kind, json_type in content.types.items()}
        if content.example is not None:
            entry[JSON]["example"] = content.example
        return entry

    def _schema(self, json_type: Any) -> Schema:
        if isinstance(json_type, Mapping):
            return dict(json_type)
        if len(alternatives := _alternatives(json_type)) > 1:
            return {"anyOf": [self._schema(each) for each in alternatives]}
        return self.schemas[json_type]

    def _response(self, status: int, content: Content) -> Schema:
        entry = {"description": content.description or title_of(status), "headers": _headers(*content.headers)}
        found = self._content(content)
        return entry | ({"content": found} if found else {})

    def _problem(self, status: int) -> Schema:
        headers = _headers(_ERROR_HEADERS[status]) if status in _ERROR_HEADERS else _headers()
        return response_of(status) | {
            "headers": headers,
            "content": {PROBLEM: {"schema": self.schemas[ProblemDetails]}},
        }


_TOKEN: Final = (
    "An access token (pcr_…), or a root credential that was derived from the cluster's secret. Required once the "
    "cluster has a token. Each operation names the scope that it needs. Scopes: "
) + "; ".join(f"{scope}: {may}" for scope, may in SCOPE_DESCRIPTIONS.items())
_OF_RUN: Final = (
    "The PEERCRON_TOKEN of an attempt. It is valid until the attempt ends, and has at most the scope `data`. That of "
    "an HTTP job covers only its run. So does that of a job with `user` or `container`, unless it has `shared_data`."
)


def _security(route: Endpoint[Any, Any]) -> Iterator[Schema]:
    """Yield the alternative ways to authenticate. An empty object means that no token is needed, which is the case in
    a cluster without tokens and for a signed webhook call.
    """
    if route.of_run:
        yield {"run": []}
    elif route.scope is not None or 401 in route.extra_errors:
        yield {}
        yield {"token": [str(route.scope or Scope.RUN)]}
        if route.scope in RUN_RIGHTS.everywhere:
            yield {"run": []}


def _alternatives(json_type: Any) -> tuple[Any, ...]:
    """Return the types of a union. msgspec itself cannot describe a union of several objects."""
    return get_args(json_type) if get_origin(json_type) in (Union, UnionType) else (json_type,)


def _types(endpoint: Endpoint[Any, Any]) -> Iterator[Any]:
    for content in filter(None, (body_of(endpoint), *responses_of(endpoint).values())):
        yield from content.embedded
        for json_type in content.types.values():
            if not isinstance(json_type, Mapping):
                yield from _alternatives(json_type)


def _anything(kind: Any) -> Schema:
    """Return the schema for the type `object`: any JSON. msgspec calls this hook for types that it does not know.

    Any other type raises NotImplementedError, so that a mistake in a type fails the test that builds the document.
    """
    if kind is object:
        return {"description": "anything"}  # msgspec treats an empty schema as missing
    raise NotImplementedError


def _with_field_descriptions(part: Schema) -> Schema:
    """Return the schema with each `field: text` line moved from the object's description to that field's schema."""
    properties = part.get("properties", {})
    doc = part.get("description", "")
    for name, text in field_descriptions(doc).items():
        if name in properties:
            properties[name] = properties[name] | {"description": text}
    head = doc.partition("\n\n")[0]
    return part | {"description": " ".join(head.split())}


def _headers(*more: str) -> Schema:
    return {name: {"$ref": f"#/components/headers/{name}"} for name in (*_COMMON_HEADERS, *more)}


def _parameters(endpoint: Endpoint[Any, Any]) -> Iterator[Schema]:
    for name, pattern in PATH_PARAMETER.findall(endpoint.path):
        schema = endpoint.path_parameters.get(name) or PATH[name]
        if pattern.startswith(("[0-9]", r"\d")):
            schema = {**schema, "pattern": f"^{pattern}$"}
        yield _parameter(name, "path", schema) | {"required": True}
    for name, schema in sorted(query_of(endpoint).items()):
        yield _parameter(name, "query", schema)
    for name in (*endpoint.headers, *(WRITE_HEADERS if endpoint.method != "GET" else ())):
        yield {"$ref": f"#/components/parameters/{name}"}


def _parameter(name: str, place: str, schema: Mapping[str, Any]) -> Schema:
    rules = {key: value for key, value in schema.items() if key not in ("name", "description", "required")}
    required = {"required": True} if schema.get("required") else {}
    return {"name": name, "in": place, "description": schema["description"], "schema": portable(rules)} | required
