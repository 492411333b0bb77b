"""Idempotency headers: the cluster carries out a write once, even if the client sends it again to another node."""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping
from typing import Final

from peercron.client.errors import SAFE

#: Lowest feature level of a cluster that honours Idempotency-Key.
IDEMPOTENCY_LEVEL: Final = 2
#: Route that the client requests to find out whether a node answers. It works without a leader.
STATUS: Final = "/v1/status"
#: Routes for which Idempotency-Key does not work: a repeated request may be carried out twice. The cluster deduplicates
#: only commands in the Raft log, and the actions of these routes are not such commands.
_WITHOUT_KEY: Final = re.compile(r"DELETE /v1/members/[^/]+|POST /v1/leader:transfer|POST /v1/channels/[^/]+:test")


def probe_path(token: str) -> str:
    """Return the route that tells whether a node answers. A run on a worker may not read STATUS."""
    return "/livez" if token.startswith("pcr_run_") else STATUS


def key_header(method: str, path: str) -> dict[str, str]:
    """Return a new Idempotency-Key header. Empty for reads and for the routes in _WITHOUT_KEY."""
    if method in SAFE or _WITHOUT_KEY.fullmatch(f"{method} {path}"):
        return {}
    return {"Idempotency-Key": secrets.token_hex(16)}


def retry_header(headers: Mapping[str, str]) -> dict[str, str]:
    """Return the Idempotency-Since header that a retry needs. Its value is a state index from before the first attempt.

    Args:
        headers: headers of a response that a node sent before the first attempt. Names are in lower case.

    Returns:
        The header, or {} if the cluster does not honour Idempotency-Key. In that case the write must not be sent twice.
    """
    level, index = headers.get("peercron-level", ""), headers.get("peercron-index", "")
    if not (level.isdigit() and index.isdigit() and int(level) >= IDEMPOTENCY_LEVEL):
        return {}
    return {"Idempotency-Since": str(max(1, int(index)))}
