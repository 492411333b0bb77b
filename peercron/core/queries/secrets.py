"""Finds stored secrets, and the jobs that use them."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.model.secrets import Ciphertext, StoredSecret
from peercron.core.queries.jobs.jobs_by_topic import secret_topic


def find_secret(state: ClusterState, namespace: str, name: str) -> StoredSecret | None:
    return state.secrets.get(namespace, {}).get(name)


def ciphertext_of(state: ClusterState, namespace: str, name: str) -> Ciphertext | None:
    row = find_secret(state, namespace, name)
    return None if row is None else row.ciphertext


def all_ciphertexts(state: ClusterState) -> Iterator[tuple[str, str, Ciphertext]]:
    """Yield the namespace, the name and the ciphertext of each secret. The state must not change meanwhile."""
    for namespace, rows in state.secrets.items():
        for name, row in rows.items():
            yield namespace, name, row.ciphertext


def jobs_using(state: ClusterState, namespace: str, name: str) -> Collection[str]:
    """Return the uids of the jobs whose present definitions name the secret."""
    return state.listening.get(secret_topic(namespace, name), ())
