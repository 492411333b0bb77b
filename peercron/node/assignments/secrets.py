"""Decrypts the stored secrets that an attempt needs, and finds those that this member cannot read."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import ATTEMPT_SECRETS_BYTES_MAX
from peercron.core.model.secrets import secrets_of_task
from peercron.core.queries.secrets import all_ciphertexts, ciphertext_of
from peercron.core.reconciler.attempt_specs import AttemptSpec, SecretValues
from peercron.formats.wire.secret_keys import SecretKey, decrypt, has_scrypt, key_of
from peercron.system.host.references import Unresolved


def with_secret_values(
    state: ClusterState, spec: AttemptSpec, secrets: Sequence[bytes], *, is_private: bool = True
) -> AttemptSpec:
    """Return the spec with the values that its task names, or with the reason why it cannot start.

    `secrets` are those of the cluster. `is_private`: nobody else can read the spec on the way to its node.
    """
    if not (names := secrets_of_task(spec.task)):
        return spec
    try:
        if not is_private:
            raise Unresolved(
                "workers on other hosts get stored secrets only over TLS; start the members with --tls auto"
            )
        return replace(spec, secrets=SecretValues(_values(state, spec.job_key.partition("/")[0], names, secrets)))
    except Unresolved as error:
        return replace(spec, secrets=SecretValues({}, str(error)))


def _values(state: ClusterState, namespace: str, names: Sequence[str], secrets: Sequence[bytes]) -> dict[str, str]:
    values, size = {}, 0
    for name in names:
        values[name] = decrypt(secrets, ciphertext_of(state, namespace, name), namespace=namespace, name=name)
        size += len(values[name].encode())
        if size > ATTEMPT_SECRETS_BYTES_MAX:
            raise Unresolved(
                f"the stored secrets of one job must have at most {ATTEMPT_SECRETS_BYTES_MAX} bytes together"
            )
    return values


async def derive_keys(secrets: Sequence[bytes]) -> list[SecretKey]:
    """Return the key of each secret of the cluster, without blocking the event loop. Without scrypt there is none."""
    if not has_scrypt():
        return []
    return await asyncio.to_thread(lambda: [key_of(secret) for secret in secrets])


async def unreadable_secrets(state: ClusterState, secrets: Sequence[bytes]) -> list[str]:
    """Return "namespace/name" of the stored secrets whose key is none of these, in order."""
    known = {key.id for key in await derive_keys(secrets)} if state.secrets else set()
    return sorted(f"{namespace}/{name}" for namespace, name, each in all_ciphertexts(state) if each.key_id not in known)
