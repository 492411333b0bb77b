"""Parses the JSON body of a request, and refuses unknown fields."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec

from peercron.errors import ConfigError, Problem
from peercron.http_api.requests.errors import BadRequest
from peercron.system.config.fields import nearest
from peercron.system.text.decoding import TextError, decode_text


def fields_of(body: Any, known: tuple[str, ...]) -> dict[str, Any]:
    """Return the fields of a parsed body. Raises ConfigError unless it is an object whose fields are in `known`."""
    if not isinstance(body, dict):
        raise ConfigError([Problem("", "the body must be a JSON object")])
    if unknown := [key for key in body if key not in known]:
        raise ConfigError([Problem(key, f"unknown field{nearest(key, known)}") for key in unknown])
    return body


def parse_json(data: bytes, float_hook: Callable[[str], object] | None = None) -> Any:
    """Parse a JSON body and return its value. Raises BadRequest if the body cannot be decoded or is not JSON."""
    try:
        return msgspec.json.Decoder(float_hook=float_hook).decode(
            data if data.isascii() and b"\0" not in data else decode_text(data)
        )
    except TextError as error:
        raise BadRequest("body", str(error)) from None
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        invalid = [word for word in ("NaN", "Infinity") if word.encode() in data]
        if not data.strip():
            raise BadRequest("body", "is empty; it must be JSON") from None
        hint = f"; JSON has no {' and no '.join(invalid)}" if invalid else ""
        raise BadRequest("body", f"is not JSON: {error}{hint}") from None
