"""Finds the node that `peercron node` runs in the working directory, through the record in its data directory."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from peercron.client.node_directory import DEFAULT_FOLDER, RECORD, NodeRecord, read_record
from peercron.client.release_folders import folder_of_variable
from peercron.errors import Unreachable
from peercron.system.net.address import is_local, split_address
from peercron.system.net.node_urls import HTTP_PORT


class NodeInFolder(NamedTuple):
    record: NodeRecord
    #: False: another user runs the node. Its record may name any secret, so no credential may be made from that.
    is_own: bool
    serves: bool


def node_in_folder() -> NodeInFolder | None:
    """Return the running node with its data in PEERCRON_DATA_DIR, or else in ./peercron-data/NAME.

    Of several nodes, that at this host's default port counts. Raises Unreachable if there are nodes, but none counts:
    a guess could lead to another cluster.
    """
    nodes = list(_nodes())
    found = running = [node for node in nodes if node.serves]
    if len(running) > 1:
        found = [node for node in running if _is_default(node.record)]
    if len(found) == 1:
        return found[0]
    if nodes:
        problem = "this folder has several nodes" if running else "the node of this folder does not run"
        raise Unreachable(f"{problem}: {', '.join(sorted(node.record.urls[0] for node in running or nodes))}")
    return None


def _is_default(record: NodeRecord) -> bool:
    return urlsplit(record.urls[0]).port == HTTP_PORT and is_local(split_address(record.address)[0])


def _nodes() -> Iterator[NodeInFolder]:
    """Yield the nodes of this user and of the folder's owner. In /tmp, others could lead a command to their server."""
    given = folder_of_variable()
    for folder in [Path(given)] if given else Path(DEFAULT_FOLDER).glob("*/"):
        record, serves = read_record(folder)
        if record is not None and record.urls:
            owner = (folder / RECORD).lstat().st_uid
            if given or owner in (os.geteuid(), os.stat(".").st_uid):
                yield NodeInFolder(record, is_own=owner == os.geteuid(), serves=serves)
