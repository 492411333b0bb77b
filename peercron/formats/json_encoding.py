"""Encodes answers and messages as JSON."""

from typing import Final

import msgspec


def plain_text(value: object) -> str:
    """Convert a reason or an advice for msgspec, which encodes no subclass of str. Raises TypeError for all else."""
    if not isinstance(value, str):
        raise TypeError(f"{type(value).__name__} cannot be encoded")
    return str(value)


encode_json: Final = msgspec.json.Encoder(enc_hook=plain_text).encode
