"""Reads the fields of a JSON request body, and reports all invalid fields in one error."""

from __future__ import annotations

from typing import Any, TypeVar

import msgspec

from peercron.daemon.requests.errors import BadRequest
from peercron.errors import ConfigError, Problem
from peercron.formats.api.field_types import JSON_INTEGER_MAX, as_integer
from peercron.system.config.fields import nearest
from peercron.system.text.decoding import TextError, decode_text

T = TypeVar("T")


class BodyFields:
    """The fields of one JSON object.

    `text`, `flag` and `integer` return the value of one field. If the value is invalid, they
    note the problem and return a placeholder. `check` then raises one error with all problems. The messages quote only
    the start of a value, because a value may be as long as the whole body.

    >>> fields = BodyFields({"owner": "me"})
    >>> fields.text("owner"), fields.integer("permits", 1)
    ('me', 1)
    """

    def __init__(self, values: dict[str, Any]) -> None:
        #: The fields as they were sent.
        self.values = values
        self._problems: list[Problem] = []

    def text(self, name: str, default: str | None = None) -> str:
        """Return a string field. Without a default the field is required."""
        value = self.values.get(name)
        if value is None and default is not None:
            return default
        if isinstance(value, str) and (value or default is not None):
            return value
        return self.reject(name, "required: text" if value in (None, "") else f"must be text, not {value!r:.80}", "")

    def flag(self, name: str) -> bool:
        """Return a boolean, False by default."""
        value = self.values.get(name, False)
        if isinstance(value, bool):
            return value
        return self.reject(name, f"must be true or false, not {value!r:.80}", False)

    def integer(self, name: str, default: int | None = None, *, low: int = 0, high: int = JSON_INTEGER_MAX) -> int:
        """Return a whole number. Without a default the field is required.

        3.0 is accepted as 3, because JSON has only one type of number.
        """
        value = as_integer(self.values.get(name, default))
        if type(value) is int and low <= value <= high:
            return value
        problem = f"must be a whole number from {low} to {high}, not {value!r:.80}"
        return self.reject(name, "required: a whole number" if value is None else problem, low)

    def reject(self, name: str, message: str, placeholder: T) -> T:
        """Note a problem for `check`, and return the placeholder."""
        self._problems.append(Problem(name, message))
        return placeholder

    def check(self) -> None:
        """Raise ConfigError if there were problems. The error lists all of them."""
        if self._problems:
            raise ConfigError(self._problems)


def fields_of(body: Any, known: tuple[str, ...]) -> BodyFields:
    """Return the fields of a parsed body. Raises ConfigError unless it is an object whose fields are in `known`."""
    if not isinstance(body, dict):
        raise ConfigError([Problem("", "the body must be a JSON object")])
    if unknown := [key for key in body if key not in known]:
        raise ConfigError([Problem(key, f"unknown field{nearest(key, known)}") for key in unknown])
    return BodyFields(body)


def parse_json(data: bytes) -> Any:
    """Parse a JSON body and return its value. Raises BadRequest if the body cannot be decoded or is not JSON."""
    try:
        return msgspec.json.decode(data if data.isascii() and b"\0" not in data else decode_text(data))
    except TextError as error:
        raise BadRequest("body", str(error)) from None
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        invalid = [word for word in ("NaN", "Infinity") if word.encode() in data]
        if not data.strip():
            raise BadRequest("body", "is empty; it must be JSON") from None
        hint = f"; JSON has no {' and no '.join(invalid)}" if invalid else ""
        raise BadRequest("body", f"is not JSON: {error}{hint}") from None
