"""Packs and unpacks plain values with msgpack. Lists come back as tuples. For rows and commands, see `codec.py`."""

from __future__ import annotations

from typing import Any

import msgpack


def pack(value: Any) -> bytes:
    """Return a plain value as bytes. Raises TypeError if msgpack cannot hold it."""
    return bytes(msgpack.packb(value))


def unpack(data: bytes) -> Any:
    """Return the value in these bytes. Raises ValueError unless the bytes hold exactly one value."""
    return msgpack.unpackb(data, use_list=False, strict_map_key=False)
