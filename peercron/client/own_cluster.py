"""Blocking requests to the cluster of this program, without aiohttp and without an event loop."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

from peercron.client.blocking_connection import Connection
from peercron.client.default_addresses import application_addresses


def request(
    method: str,
    path: str,
    body: object = None,
    *,
    params: Mapping[str, object] | None = None,
    headers: Mapping[str, str] | None = None,
    wait_s: float = 0.0,
    timeout_s: float = 5.0,
    again: bool = False,
) -> Any:
    """Send a request to the cluster that `Client()` would use. Returns the JSON of the answer, or None if it is empty.

    `wait_s` is added to the timeout, for a request that blocks at the node. `Connection.request` describes the other
    arguments and the errors.
    """
    given = os.environ.get("PEERCRON_ADDR") or os.environ.get("PEERCRON_URL")
    addresses = given.split(",") if given else application_addresses()
    connection = Connection(addresses, timeout_s, os.environ.get("PEERCRON_TOKEN", ""))
    answer = connection.request(method, path, body, params=params, headers=headers, answer_s=wait_s, again=again)
    return answer.json if answer.body else None
