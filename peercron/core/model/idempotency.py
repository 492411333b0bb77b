"""Idempotency keys: a request with such a key is applied only once.

If the request arrives again, at any node, it gets the stored result of the first request.
"""

from __future__ import annotations

from peercron.core.command_result import Verdict
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct


@as_struct
class Once:
    """Identifies a request: the key that its client chose, and a hash of the request."""

    key: str
    request: bytes
    #: The newest state index that the client had seen before it first sent the request. 0: not given.
    since: int = since(2, default=0)


@as_struct
class Answered:
    """The result of an earlier request, and the hash of that request."""

    request: bytes
    answer: Verdict
