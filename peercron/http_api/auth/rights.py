"""The rights of a request's sender, and the refusal for a scope that it lacks. `access.rights` has the rules."""

from __future__ import annotations

from typing import Final
from unicodedata import normalize

from aiohttp import web

from peercron.access.own_namespace import namespace_of_caller
from peercron.access.rights import NO_RIGHTS, Rights
from peercron.core.model.tokens import Scope, scope_text
from peercron.core.names import DEFAULT_NAMESPACE, is_valid_name
from peercron.errors import Refused
from peercron.formats.api.caller_headers import IMPLIED_HEADER

#: The scope that a request needs. Not set if the route needs none. Some handlers set it later, by calling `authorize`.
REQUIRED_SCOPE: web.RequestKey[Scope] = web.RequestKey("required_scope", Scope)
#: Set when the request is authorized, and again at each later check.
RIGHTS: web.RequestKey[Rights] = web.RequestKey("rights", Rights)
#: Sender of the request, for the audit log: a token, a user, root, a run or a webhook. Not set: the sender is unknown,
#: because it did not have to identify itself.
CALLER: web.RequestKey[str] = web.RequestKey("caller", str)
#: The namespace that the sender means by a name without one. It never changes during a request, so that each later
#: check of the rights is about the object that the handler has chosen.
OWN_NAMESPACE: web.RequestKey[str] = web.RequestKey("own_namespace", str)
GET_A_TOKEN: Final = "ask an administrator of the cluster for a token (peercron token create)"
#: A refusal lists at most this many scopes of its caller.
SCOPES_LISTED_MAX: Final = 12


def rights_of(request: web.Request) -> Rights:
    """Return the rights of the sender. A request that was not authorized has none."""
    rights: Rights = request.get(RIGHTS, NO_RIGHTS)
    return rights


def set_rights(request: web.Request, rights: Rights) -> None:
    """Store the sender's rights. The first call also fixes the namespace for names that are given without one."""
    request[RIGHTS] = rights
    if OWN_NAMESPACE not in request:
        request[OWN_NAMESPACE] = own = namespace_of_caller(rights)
        if request.match_info.get("namespace") == DEFAULT_NAMESPACE and request.headers.get(IMPLIED_HEADER) == "1":
            request.match_info["namespace"] = own


def own_namespace(request: web.Request) -> str:
    """Return the namespace that the sender means by a name without one. Before its authorization, that is `default`."""
    namespace: str = request.setdefault(OWN_NAMESPACE, DEFAULT_NAMESPACE)
    return namespace


def visible_namespaces(request: web.Request) -> frozenset[str] | None:
    """Return the namespaces that the sender may read, or None if it may read the whole cluster."""
    return rights_of(request).namespaces(Scope.READ)


def require(request: web.Request, scope: Scope, namespace: str = "") -> None:
    """Raise Refused unless the sender has the scope in this namespace. Without one: in the whole cluster."""
    if not rights_of(request).has(scope, namespace):
        raise lacks(request, scope, namespace)


def lacks(
    request: web.Request, scope: Scope, namespace: str = "", *, what: str = "this request", instead: str = ""
) -> Refused:
    """Return the refusal that names a missing scope, and says who can give it. `instead`: how to do without."""
    rights, caller = rights_of(request), request.get(CALLER, "")
    namespace = namespace if rights.confined and is_valid_name(namespace) else ""
    own, texts = rights.namespaces(scope), rights.texts()
    needed = scope_text(scope, namespace) + (" in the whole cluster" if own and not namespace else "")
    has = ", ".join(texts[:SCOPES_LISTED_MAX] + ["…"] * (len(texts) > SCOPES_LISTED_MAX)) or "none"
    advice = GET_A_TOKEN
    if caller.startswith("user "):
        how = f"peercron namespace set {namespace} --allow" if namespace else "--proxy-scopes"
        how = how if texts else f"peercron namespace set NAME --allow, or {how}"
        advice = f"ask an administrator of the cluster to give one of your groups this scope ({how})"
    if namespace == "default" and own and not instead:
        why = "a name without a namespace is in default: " * (own_namespace(request) == DEFAULT_NAMESPACE)
        instead = f"{why}name the namespace {min(own)}"
    advice = f"{instead}, or {advice}" if instead else advice
    return Refused("forbidden", f"permission denied: {what} needs scope {needed}; {caller} has {has}; {advice}")


def namespace_in_path(request: web.Request) -> str:
    """Return the path parameter `namespace`, or else the namespace of the parameter `name`."""
    namespace, slash, _ = normalize("NFC", request.match_info.get("name", "")).partition("/")
    return request.match_info.get("namespace", namespace if slash else own_namespace(request))
