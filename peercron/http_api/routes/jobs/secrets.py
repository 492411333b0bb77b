"""Routes of stored secrets. The node that receives a value encrypts it, so the log has only ciphertext."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence

from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.secrets import DeleteSecret, SetSecret
from peercron.core.model.idempotency import Once
from peercron.core.names import is_valid_name
from peercron.core.queries.secrets import jobs_using
from peercron.core.reasons import coded, words
from peercron.core.row_copies import replace
from peercron.errors import Refused
from peercron.formats.api import secrets as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.wire.secret_keys import CLUSTER_SECRET_BYTES_MIN, NoScrypt, SecretKey, can_encrypt, has_scrypt
from peercron.http_api.auth.auth import caller_of
from peercron.http_api.auth.rights import visible_namespaces
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.writes.commit import commit, once_of
from peercron.node.assignments.secrets import derive_keys
from peercron.node.replication.commit import propose, wait_applied
from peercron.system.cooperative_iteration import list_cooperatively
from peercron.system.service_steps import advised, change_setting
from peercron.views.json_rows import instant


@serves(api.LIST)
async def list_secrets(request: web.Request, _: NoQuery) -> api.SecretList:
    """List the names and dates of the stored secrets."""
    state, visible = await fresh_state(request), visible_namespaces(request)
    namespaces = sorted(state.secrets if visible is None else filter(state.secrets.__contains__, visible))
    keys = await derive_keys(node_of(request).settings.secrets) if namespaces else []
    return {"secrets": await list_cooperatively(_views(state, namespaces, {key.id for key in keys}))}


def _views(state: ClusterState, namespaces: Iterable[str], key_ids: Container[bytes]) -> Iterator[api.Secret]:
    """Yield the secrets as JSON. The state may change at each yield."""
    for namespace in namespaces:
        for name, row in sorted(state.secrets.get(namespace, {}).items()):
            yield {
                "namespace": namespace,
                "name": name,
                "created_at": instant(row.created_ms),
                "updated_at": instant(row.updated_ms),
                "jobs": len(jobs_using(state, namespace, name)),
                "key_id": row.ciphertext.key_id.hex(),
                "readable": row.ciphertext.key_id in key_ids,
            }


@serves(api.PUT)
async def put_secret(request: web.Request, body: api.SecretBody) -> api.SavedSecret:
    """Store a secret, or replace its value from the next attempt on. The cluster needs a secret of 32 bytes or more."""
    node, namespace, name = node_of(request), request.match_info["namespace"], request.match_info["name"]
    if not (is_valid_name(namespace) and is_valid_name(name)):
        raise Refused("invalid", words(coded("invalid_secret_name")))
    if not has_scrypt():
        raise Refused("unsupported", f"cannot store a secret on {node.name}: {NoScrypt()}")
    if not can_encrypt(node.settings.secrets):
        why = f"its key comes from the secret of the cluster, which must have at least {CLUSTER_SECRET_BYTES_MIN} bytes"
        first = advised("start all members with the same --secret-file", change_setting("--secret-file").of("member"))
        how = "change that secret" if node.settings.secrets else first
        raise Refused("not_ready", advised(f"cannot store a secret: {why}; {how} (openssl rand -hex 32)", how))
    keys = await derive_keys(node.settings.secrets)
    command = SetSecret(namespace, name, keys[0].encrypt(body.value, namespace=namespace, name=name))
    done = await propose(node, command, await _keyed_once(request, keys), caller_of(request))
    await wait_applied(node, done)
    return {"namespace": namespace, "name": name, "created": bool(done.value)}


async def _keyed_once(request: web.Request, keys: Sequence[SecretKey]) -> Once | None:
    """Return the `Once` of the request. Its usual digest would let readers of the log test guesses of the value.

    While the secret of the cluster is changed, the first try may have reached a node that uses the other key.
    """
    if (once := await once_of(request)) is None:
        return None
    digests = [key.digest(once.key.encode() + once.request) for key in keys]
    known = (await fresh_state(request)).answers.get(once.key) if len(keys) > 1 else None
    return replace(once, request=known.request if known is not None and known.request in digests else digests[0])


@serves(api.DELETE)
async def delete_secret(request: web.Request, _: NoQuery) -> api.SecretDeleted:
    """Delete a secret. Refused while a job or a live run uses it."""
    done = await commit(request, DeleteSecret(request.match_info["namespace"], request.match_info["name"]))
    return {"deleted": str(done.value)}
