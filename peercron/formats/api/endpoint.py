"""The declaration of one route: what it takes, what it returns, and who may call it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import KW_ONLY, field
from enum import Enum, auto
from functools import cached_property
from typing import Any, Final, Generic, TypeVar, get_args

from peercron.core.model.tokens import Scope
from peercron.first_use import dataclass, lazy_pattern
from peercron.formats.api.field_types import JsonObject, Query

In = TypeVar("In", bound=JsonObject | Query)
Out = TypeVar("Out")

JSON: Final = "application/json"
#: Schema of text.
TEXT: Final[Mapping[str, Any]] = {"type": "string"}
#: Schema of any JSON, or of bytes. OpenAPI describes both by an empty schema.
ANYTHING: Final[Mapping[str, Any]] = {}
#: A parameter in a path: {name} or {name:pattern}. The pattern may contain braces.
PATH_PARAMETER: Final = lazy_pattern(r"\{(\w+)(?::((?:[^{}]|\{[^{}]*\})+))?\}")


class NoQuery(Query):
    """No parameters. A body is not read."""


class NoFields(JsonObject):
    """An empty body, or an empty object."""


class NotJson:
    """Stands for a response that is not one JSON value, such as a stream or a file. `responses` describes it."""


class Access(Enum):
    """How a route treats a confined caller: one that has the route's scope only in some namespaces."""

    #: The path has the namespace, which is checked before any look-up.
    PATH = auto()
    #: The path has an id, and the stored object decides. A foreign id is answered like an unknown one.
    ID = auto()
    #: The body or the query has names, and the handler checks each of them.
    BODY = auto()
    #: A list or a summary. The handler filters it before it counts, groups and pages.
    LIST = auto()
    #: One pool or calendar. The namespace before the last dot of its name owns it.
    RESOURCE = auto()
    #: Workers. The scope jobs in each namespace that has their group is enough, and the handler checks that.
    GROUP = auto()
    #: The request has inner requests, which are checked one by one.
    INNER = auto()
    #: The route concerns the whole cluster, and is refused.
    CLUSTER = auto()
    #: The route is open, or has a credential of its own.
    OPEN = auto()


class Reads(Enum):
    """How a route reads the state."""

    NOTHING = auto()
    ONCE = auto()
    #: The request can wait until the response has changed.
    BLOCKING = auto()

    @property
    def parameters(self) -> tuple[str, ...]:
        """The query parameters that control the read."""
        return {Reads.ONCE: ("consistency",), Reads.BLOCKING: ("consistency", "index", "wait")}.get(self, ())


@dataclass(frozen=True, slots=True)
class Content:
    """The content of a request or a response.

    Args:
        of: type of the JSON, a union of such types, or a schema. None: there is no content, or `kinds` describes it.
        headers: response headers, besides those of every response.
        kinds: media type -> type or schema, for content that is not only JSON.
        description: description of a response, if its status does not say enough.
        embedded: types of the JSON items in a stream (JSON lines or server-sent events).
        example: an example of the JSON.
        required: whether a request needs this content.
    """

    of: Any = None
    headers: tuple[str, ...] = ()
    kinds: Mapping[str, Any] = field(default_factory=dict)
    description: str = ""
    embedded: tuple[type, ...] = ()
    example: Any = None
    required: bool = True

    @property
    def types(self) -> Mapping[str, Any]:
        """Media type -> type or schema."""
        return self.kinds or ({JSON: self.of} if self.of is not None else {})


@dataclass(eq=False)  # not frozen: `Endpoint[In, Out](…)` stores its two types in the instance
class Endpoint(Generic[In, Out]):
    """One route, written `Endpoint[In, Out](…)`. `In` is a `Query`, or the `JsonObject` in the body. `Out` is the
    response.

    Args:
        id: the operationId in the OpenAPI document.
        method: HTTP method.
        path: path with parameters like {name} or {name:pattern}.
        scope: the scope that an access token needs. None: no token is needed, or the handler checks access itself.
        access: how the route treats a caller that has this scope only in some namespaces.
        reads: how the route reads the state.
        status: status of a successful response, unless the handler chooses another one.
        responses: status -> Content, if `status` and `Out` do not say all. Successful responses only.
        body: a body that the handler reads itself, such as a file; `In` is a `Query` then. Or the `Content` of `In`,
            if the body is required although none of its fields is.
        example: an example of `In`.
        headers: request headers of this route, besides those of every write.
        path_parameters: name -> schema, for parameters whose meaning differs from the one in `parameters.PATH`.
        extra_errors: error statuses of this route, besides those that follow from its method, path and scope.
        missing_errors: error statuses that would follow from these, but that this route never returns.
        of_run: True if every request needs the PEERCRON_TOKEN of an attempt, False if only some requests need it, and
            None if the route never needs it.
    """

    id: str
    method: str
    path: str
    scope: Scope | None
    access: Access
    _: KW_ONLY
    reads: Reads = Reads.NOTHING
    status: int = 200
    responses: Mapping[int, Content] = field(default_factory=dict)
    body: Content | None = None
    example: Any = None
    headers: tuple[str, ...] = ()
    path_parameters: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    extra_errors: tuple[int, ...] = ()
    missing_errors: tuple[int, ...] = ()
    of_run: bool | None = None

    @property
    def takes(self) -> type[In]:
        found: type[In] = get_args(vars(self)["__orig_class__"])[0]
        return found

    @property
    def returns(self) -> Any:
        return get_args(vars(self)["__orig_class__"])[1]

    @cached_property
    def template(self) -> str:
        """The path without the patterns of its parameters, as OpenAPI and the metrics write it."""
        return PATH_PARAMETER.sub(r"{\1}", self.path)
