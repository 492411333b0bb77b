"""Finds the node that `peercron node` runs in the working directory, through the record in its data directory."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from peercron.client.node_directory import DEFAULT_FOLDER, RECORD, NodeRecord, read_record
from peercron.errors import Unreachable
from peercron.system.net.address import is_local, split_address
from peercron.system.net.node_urls import HTTP_PORT


class NodeInFolder(NamedTuple):
    record: NodeRecord
    #: False: another user runs the node. Its record may name any secret, so no credential may be made from that.
    is_own: bool
    serves: bool

    @property
    def has_default_port(self) -> bool:
        return urlsplit(self.record.urls[0]).port == HTTP_PORT


def node_in_folder() -> NodeInFolder | None:
    """Return the running node with its data in PEERCRON_DATA_DIR, or else in ./peercron-data/NAME.

    Of several nodes, that at this host's default port counts. Raises Unreachable if none counts, and all have other
    ports: the node at the default port is then of another cluster.
    """
    nodes = list(_nodes())
    found = [node for node in nodes if node.serves]
    if len(found) > 1:
        found = [node for node in found if node.has_default_port and is_local(split_address(node.record.address)[0])]
    if len(found) == 1:
        return found[0]
    if nodes and not any(node.has_default_port for node in nodes):
        urls = ", ".join(sorted(node.record.urls[0] for node in nodes))
        problem = "this folder has several nodes" if len(nodes) > 1 else "the node of this folder does not run"
        raise Unreachable(f"{problem}: {urls}")
    return None


def _nodes() -> Iterator[NodeInFolder]:
    """Yield the nodes of this user and of the folder's owner. In /tmp, others could lead a command to their server."""
    given = os.environ.get("PEERCRON_DATA_DIR")
    for folder in [Path(given)] if given else Path(DEFAULT_FOLDER).glob("*/"):
        record, serves = read_record(folder)
        if record is not None and record.urls:
            owner = (folder / RECORD).lstat().st_uid
            if given or owner in (os.geteuid(), os.stat(".").st_uid):
                yield NodeInFolder(record, is_own=owner == os.geteuid(), serves=serves)
