"""Clusters with a secret, whose clients send an access token. The fixtures from release 0.4.0 on need both."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields
from pathlib import Path

from tests.e2e.http_client import HttpClient, HttpResponse, Json
from tests.e2e.processes import REQUEST_S, Cluster, Node

#: The fixtures store the digest of this token, which has scope admin. So it cannot change.
ADMIN_TOKEN = "pcr_" + "0" * 40
SECRET = "0123456789abcdef" * 4


class _ClientWithToken(HttpClient):
    def request(
        self, method: str, path: str, body: Json = None, headers: Mapping[str, str] | None = None
    ) -> HttpResponse:
        return super().request(method, path, body, {"Authorization": f"Bearer {ADMIN_TOKEN}", **(headers or {})})


class NodeWithToken(Node):
    def http_client(self, timeout: float = REQUEST_S) -> HttpClient:
        return _ClientWithToken(self.host, self.http_port, timeout)


def cluster_with_token(folder: Path) -> Cluster:
    """Return three nodes that are not started yet. A cluster without tokens ignores the token in their requests."""
    (folder / "secret").write_text(SECRET)
    (folder / "secret").chmod(0o600)
    cluster = Cluster(folder, flags=("--secret-file", str(folder / "secret")))
    cluster.nodes = [
        NodeWithToken(**{field.name: getattr(node, field.name) for field in fields(node)}) for node in cluster.nodes
    ]
    return cluster
