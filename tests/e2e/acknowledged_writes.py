"""Threads that write to a cluster and remember every acknowledged write, to check later that none was lost."""

from __future__ import annotations

import base64
import threading
import time
from collections.abc import Sequence
from typing import Any

from tests.e2e.processes import Cluster, Node

#: Timeout of one write.
WRITE_S = 3.0
#: Number of keys that one request reads.
PAGE = 500
#: Pause after a failed write.
RETRY_DELAY_S = 0.02
#: Pause after each small write, so that the writers leave some processor time for the nodes.
PACE_S = 0.005


class Writers:
    """One thread per node. Each writes new keys, one after another, until stopped.

    >>> with Writers(cluster.nodes) as writers:    # doctest: +SKIP
    ...     cluster.nodes[0].kill()                # doctest: +SKIP
    >>> writers.missing(cluster)                   # doctest: +SKIP
    []
    """

    def __init__(self, nodes: Sequence[Node], name: str = "w", size: int = 0) -> None:
        #: Key -> value of every acknowledged write.
        self.acknowledged: dict[str, bytes] = {}
        self._name = name
        self._padding = b"." * size
        self._stopped = threading.Event()
        self._threads = [threading.Thread(target=self._write, args=(node,)) for node in nodes]

    def __enter__(self) -> Writers:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self.stop()

    def stop(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join()

    def _write(self, node: Node) -> None:
        client = node.http_client(WRITE_S)
        n = 0
        while not self._stopped.is_set():
            n += 1
            key, value = f"{self._name}-{node.name}-{n}", f"{node.name} {n} ".encode() + self._padding
            if client.request("PUT", f"/v1/state/load/{key}", value).ok:
                self.acknowledged[key] = value
                if not self._padding:
                    time.sleep(PACE_S)
            else:
                time.sleep(RETRY_DELAY_S)
        client.close()

    def missing(self, cluster: Cluster) -> list[str]:
        """Return the keys of acknowledged writes that a linearizable read finds missing or changed."""
        found = values_of(cluster.alive_nodes[0])
        return [key for key, value in self.acknowledged.items() if found.get(key) != value]


def values_of(node: Node, namespace: str = "load") -> dict[str, bytes]:
    """Return all keys and values of a namespace by linearizable reads.

    No value may be valid JSON, because the response would then have the decoded value, and no field `base64`.
    """
    values: dict[str, bytes] = {}
    page: dict[str, Any] = {"next": ""}
    while "next" in page:
        page = node.get(f"/v1/state/{namespace}/?values=1&limit={PAGE}&after={page['next']}")
        values |= {row["key"]: base64.b64decode(row["base64"]) for row in page["keys"]}
    return values


def value_of(node: Node, key: str, namespace: str = "load") -> bytes | None:
    """Return the value of a key by a linearizable read; None: the key does not exist."""
    status, body = node.request("GET", f"/v1/state/{namespace}/{key}")
    assert status in (200, 404), f"{key}: {status} {body}"
    return None if status == 404 else content_of(body)


def content_of(body: object) -> bytes:
    """Return the bytes of a value from the response of a state route. Of JSON values, only integers are supported."""
    return body if isinstance(body, bytes) else str(body).encode()
