"""Stores, encrypts anew and deletes the secrets of jobs."""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.secrets import DeleteSecret, ReencryptSecret, SetSecret
from peercron.core.limits import SECRET_VALUE_BYTES_MAX, SECRETS_WEIGHT_MAX
from peercron.core.model.secrets import KEY_ID_BYTES, NONCE_BYTES, TAG_BYTES, Ciphertext, StoredSecret, secrets_of_task
from peercron.core.names import is_valid_name
from peercron.core.queries.secrets import find_secret, jobs_using
from peercron.core.row_copies import replace


@applies(SetSecret)
def set_secret(state: ClusterState, command: SetSecret) -> Verdict:
    """Store a secret. Returns 1 if it is new, and 0 if it replaces a value."""
    namespace, name, ciphertext = command.namespace, command.name, command.ciphertext
    if not (is_valid_name(namespace) and is_valid_name(name)):
        return refuse(state.index, Refusal.INVALID, "invalid_secret_name")
    if not _is_valid(ciphertext):
        return refuse(state.index, Refusal.INVALID, "invalid_ciphertext", SECRET_VALUE_BYTES_MAX)
    present = find_secret(state, namespace, name)
    weight = state.secrets_weight + ciphertext.weight - (present.ciphertext.weight if present else 0)
    if weight > SECRETS_WEIGHT_MAX:
        return refuse(state.index, Refusal.LIMIT, "secrets_full", SECRETS_WEIGHT_MAX >> 20)
    created_ms = present.created_ms if present else state.now_ms
    state.secrets.setdefault(namespace, {})[name] = StoredSecret(ciphertext, created_ms, state.now_ms)
    state.secrets_weight = weight
    return Done(state.index, int(present is None))


@applies(ReencryptSecret)
def reencrypt_secret(state: ClusterState, command: ReencryptSecret) -> Verdict:
    """Replace a ciphertext, unless the secret was changed or deleted since the leader read it."""
    present, ciphertext = find_secret(state, command.namespace, command.name), command.ciphertext
    if present is None or present.ciphertext.nonce != command.if_nonce:
        return refuse(state.index, Refusal.STALE_PLAN, "secret_changed", f"{command.namespace}/{command.name}")
    if not _is_valid(ciphertext) or ciphertext.weight != present.ciphertext.weight:
        return refuse(state.index, Refusal.INVALID, "invalid_ciphertext", SECRET_VALUE_BYTES_MAX)
    state.secrets[command.namespace][command.name] = replace(present, ciphertext=ciphertext)
    return Done(state.index)


@applies(DeleteSecret)
def delete_secret(state: ClusterState, command: DeleteSecret) -> Verdict:
    """Delete a secret that no job uses. A live run counts too, because its retries keep its task."""
    namespace, name, key = command.namespace, command.name, f"{command.namespace}/{command.name}"
    if (present := find_secret(state, namespace, name)) is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_secret", key)
    if uid := min(jobs_using(state, namespace, name), default=""):
        return refuse(state.index, Refusal.CONFLICT, "secret_in_use", key, state.jobs[uid].key)
    if run_id := _run_using(state, namespace, name):
        return refuse(state.index, Refusal.CONFLICT, "secret_in_run", key, run_id)
    del state.secrets[namespace][name]
    if not state.secrets[namespace]:
        del state.secrets[namespace]
    state.secrets_weight -= present.ciphertext.weight
    return Done(state.index, key)


def _run_using(state: ClusterState, namespace: str, name: str) -> str:
    prefix = f"{namespace}/"
    using = (
        run.parent or run.id
        for run in state.runs.values()
        if run.definition is not None
        and run.job_key.startswith(prefix)
        and name in secrets_of_task(run.definition.task)
    )
    return min(using, default="")


def _is_valid(ciphertext: Ciphertext) -> bool:
    has_form = (len(ciphertext.key_id), len(ciphertext.nonce)) == (KEY_ID_BYTES, NONCE_BYTES)
    return has_form and 0 < len(ciphertext.data) - TAG_BYTES <= SECRET_VALUE_BYTES_MAX
