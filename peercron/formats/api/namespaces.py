"""Namespaces of teams: the workers, pools and channels that their jobs may use, and the groups that may sign in."""

from typing import Annotated, Any, Final, NotRequired, TypedDict

from msgspec import Meta

from peercron.core.limits import NAMESPACE_ENTRIES_MAX
from peercron.core.model.tokens import NAMESPACE_SCOPES, Scope
from peercron.formats.api.endpoint import Access, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import NAME, JsonObject, Query, must_be


def _is_list_of_texts(given: Any) -> bool:
    return isinstance(given, list) and all(isinstance(each, str) for each in given)


def _has_scopes_by_group(given: Any) -> bool:
    return isinstance(given, dict) and all(
        isinstance(scopes, list) and all(scope in NAMESPACE_SCOPES for scope in scopes) for scopes in given.values()
    )


_Names = Annotated[list[Annotated[str, Meta(pattern=f"^{NAME}$")]], Meta(max_length=NAMESPACE_ENTRIES_MAX)]
_GivenNames = Annotated[_Names, must_be("a list of names", _is_list_of_texts)]
_Scope = Annotated[str, Meta(pattern=f"^({'|'.join(NAMESPACE_SCOPES)})$")]
_Allow = dict[str, Annotated[list[_Scope], Meta(min_length=1)]]
_ALLOW_FORM: Final = f'like {{"shop-devs": ["jobs"]}}, with the scopes {", ".join(NAMESPACE_SCOPES)}'


class NamespaceBody(JsonObject, omit_defaults=True):
    """The settings of a namespace. A missing field keeps its value.

    workers: the groups of workers on which the team may run jobs
    pools: the pools that its jobs may use besides its own, which are named NAMESPACE.NAME
    channels: the channels that its jobs may notify
    allow: group of a sign-in proxy -> the scopes of its users in this namespace
    """

    workers: _GivenNames | None = None
    pools: _GivenNames | None = None
    channels: _GivenNames | None = None
    allow: Annotated[_Allow, must_be(_ALLOW_FORM, _has_scopes_by_group)] | None = None


class NamespaceSettings(TypedDict):
    """The settings of a team's namespace.

    notes: after a change, what it affects, and the pools and channels that do not exist
    """

    name: str
    workers: _Names
    pools: _Names
    channels: _Names
    allow: _Allow
    notes: NotRequired[list[str]]


class NamespaceSettingsList(TypedDict):
    """The namespaces that have settings, in order of name."""

    namespaces: list[NamespaceSettings]


class DeleteNamespaceQuery(Query):
    """The options of a deletion.

    purge: also remove the jobs, tokens, workers, secrets and data, and hide the earlier runs and events from teams
    """

    purge: bool = False


class NamespaceDeleted(TypedDict):
    """The name of the namespace whose settings were deleted.

    notes: what remains under its name, or what the purge has removed
    """

    deleted: str
    purged: NotRequired[bool]
    notes: NotRequired[list[str]]


_ONE: Final = "/v1/namespaces/{namespace}"
LIST: Final = Endpoint[NoQuery, NamespaceSettingsList](
    "listNamespaceSettings", "GET", "/v1/namespaces", Scope.READ, Access.LIST, reads=Reads.ONCE
)
GET: Final = Endpoint[NoQuery, NamespaceSettings](
    "getNamespace", "GET", _ONE, Scope.READ, Access.PATH, reads=Reads.ONCE
)
PUT: Final = Endpoint[NamespaceBody, NamespaceSettings]("putNamespace", "PUT", _ONE, Scope.ADMIN, Access.CLUSTER)
DELETE: Final = Endpoint[DeleteNamespaceQuery, NamespaceDeleted](
    "deleteNamespace", "DELETE", _ONE, Scope.ADMIN, Access.CLUSTER
)
