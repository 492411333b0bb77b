"""Finds the node that `peercron node` runs in the working directory, through the record in its data directory."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from peercron.client.node_directory import DEFAULT_FOLDER, RECORD, NodeRecord, read_record
from peercron.system.net.address import is_local
from peercron.system.net.node_urls import HTTP_PORT


class NodeInFolder(NamedTuple):
    folder: Path
    record: NodeRecord
    #: False: another user runs the node. Its record may name any secret, so no credential may be made from that.
    is_own: bool


def node_in_folder() -> NodeInFolder | None:
    """Return the running node with its data in PEERCRON_DATA_DIR, or else in ./peercron-data/NAME.

    Of several nodes, only the one at this host's default port counts. In a folder like /tmp, other users could lead
    a command to their own server. So there a node counts only if this user or the folder's owner runs it.
    """
    given = os.environ.get("PEERCRON_DATA_DIR")
    found = []
    for folder in [Path(given)] if given else Path(DEFAULT_FOLDER).glob("*/"):
        record, serves = read_record(folder)
        if record is not None and record.urls and serves:
            owner = (folder / RECORD).lstat().st_uid
            if given or owner in (os.geteuid(), os.stat(".").st_uid):
                found.append(NodeInFolder(folder, record, is_own=owner == os.geteuid()))
    if len(found) > 1:
        found = [each for each in found if _is_default(each.record.urls[0])]
    return found[0] if len(found) == 1 else None


def _is_default(url: str) -> bool:
    parts = urlsplit(url)
    return parts.port == HTTP_PORT and is_local(parts.hostname or "")
