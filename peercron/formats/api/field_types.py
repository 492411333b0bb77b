"""Types for request and response bodies, and the formats of their fields."""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Any, Final, TypeAlias, TypeVar

import msgspec
from msgspec import Meta

from peercron.core.limits import LEASE_MS_MAX, LEASE_MS_MIN, PARAMS_MAX
from peercron.core.names import LETTERS
from peercron.units import DURATION_FORM, INSTANT_FORM, parse_duration_ms

#: JavaScript represents every integer up to this one exactly.
JSON_INTEGER_MAX = (1 << 53) - 1
NAME = "[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"
#: Pattern of job names. They may have letters like ä and я.
JOB_NAME = f"[A-Za-z0-9_{LETTERS}][A-Za-z0-9_.{LETTERS}-]{{0,127}}"
PRINTABLE = "^[^\\u0000-\\u001f\\u007f-\\u009f]*$"
DURATION = r"^([0-9]{1,15}(\.[0-9]{1,6})?(ms|[ywdhms]))+$"
#: A name in the namespace "default", or namespace/name.
IN_NAMESPACE = f"({NAME}/)?{NAME}"
MONTH_DAY = "(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])"
#: Pattern of the years 0001 to 9999.
_YEAR = "([1-9][0-9]{3}|0[0-9]{2}[1-9]|0[0-9][1-9]0|0[1-9]00)"
DATE = f"{_YEAR}-{MONTH_DAY}"
TIME = "([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]"
#: Pattern of an instant. The UTC offset is required, because without it the instant would depend on the host.
INSTANT = rf"{DATE}T{TIME}(\.[0-9]{{1,6}})?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])"


class JsonObject(msgspec.Struct, forbid_unknown_fields=True):
    """The JSON body of a request. Fields without a default are required. Unknown fields are not allowed.

    If the type of a field allows None, null means the same as leaving the field out. A response is a TypedDict instead,
    because users get plain dicts.

    The OpenAPI document quotes the docstrings of requests and responses. The first paragraph describes the object.
    After it, lines like "ttl: lifetime" describe the fields.
    """


class Query(msgspec.Struct):
    """The query of a request. A field is text, a whole number, a flag or a choice. None: the parameter is left out."""


if TYPE_CHECKING:
    _Choice = TypeVar("_Choice", bound=StrEnum)
    #: A value of an enum in a response. The document lists the choices, but a client gets plain text.
    ValueOf: TypeAlias = str | _Choice
else:

    class ValueOf:
        def __class_getitem__(cls, choice):
            return choice


if TYPE_CHECKING:
    from peercron.system.serialization.json_conversion import JsonValue

    #: Any JSON in a response. Only type checkers see the recursive type, because msgspec cannot describe it.
    AnyJson: TypeAlias = JsonValue
else:
    AnyJson = Any


#: The key under which `parsed_by` stores its function.
PARSER: Final = "parser"


def parsed_by(parse: Callable[[Any], Any]) -> Meta:
    """Return an annotation for a field that needs its own check: a list, an object, or text of a certain form.

    `parse` gets the JSON value or the text of the query, and returns the value of the field. If a required field is
    missing, it gets None from a body, and "" from a query. It raises ValueError with a message for the user.
    """
    return Meta(extra={PARSER: parse})


def must_be(form: str, is_valid: Callable[[Any], object]) -> Meta:
    """Return an annotation that refuses a value with "must be `form`", unless the value is valid."""

    def parse(given: Any) -> Any:
        if not is_valid(given := as_integer(given)):
            raise ValueError(f"must be {form}")
        return given

    return parsed_by(parse)


def whole_number(low: int, high: int = JSON_INTEGER_MAX) -> Meta:
    """Return an annotation that refuses a number outside these limits, which may be wider than the documented ones."""

    def parse(given: Any) -> int:
        if given is None:
            raise ValueError("required: a whole number")
        if type(given := as_integer(given)) is not int or not low <= given <= high:
            raise ValueError(f"must be a whole number from {low} to {high}, not {given!r:.80}")
        return given

    return parsed_by(parse)


def as_integer(value: Any) -> Any:
    """Convert a float like 3.0 to an int, because JSON has only one type of number. Return other values unchanged."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


def millis(duration: str | float | None, default_ms: int = 0) -> int:
    """Return a duration of a request in ms: text like 30s, or a number of seconds.

    >>> millis("2s"), millis(1.5), millis(None, 7)
    (2000, 1500, 7)
    """
    if duration is None:
        return default_ms
    return parse_duration_ms(duration) if isinstance(duration, str) else int(duration * 1_000)


def _duration_or_seconds(given: Any) -> Any:
    if type(given) in (int, float) and 0 <= given < JSON_INTEGER_MAX:
        return given
    try:
        parse_duration_ms(given)
    except (ValueError, AttributeError):
        raise ValueError(f"must be {DURATION_FORM}, or a number of seconds, not {given!r:.80}") from None
    return given


#: An instant in a response.
Instant = Annotated[str, Meta(pattern=rf"^{DATE}T{TIME}\.[0-9]{{3}}Z$", extra_json_schema={"format": "date-time"})]
#: An instant in a request.
InputInstant = Annotated[
    str, Meta(pattern=f"^{INSTANT}$", description=INSTANT_FORM, extra_json_schema={"format": "date-time"})
]
#: A duration as text. As the first type of a union, it lets a field of a body be a number of seconds too.
Duration = Annotated[
    str, Meta(pattern=DURATION, description=DURATION_FORM, examples=["30s"]), parsed_by(_duration_or_seconds)
]
#: A duration in a request: text like 30s, or a number of seconds. `millis` converts it.
DurationOrSeconds = Duration | Annotated[float, Meta(ge=0, le=LEASE_MS_MAX / 1_000, description="seconds")]
#: The lifetime of a lease.
LeaseDuration = (
    Duration | Annotated[float, Meta(ge=LEASE_MS_MIN / 1_000, le=LEASE_MS_MAX / 1_000, description="seconds")]
)
Base64 = Annotated[
    str,
    Meta(
        pattern="^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$",
        extra_json_schema={"contentEncoding": "base64"},
    ),
]
#: Value of a field `expires_in`: seconds, counted from when the request was sent.
ExpiresIn = Annotated[float, Meta(ge=0)]
Count = Annotated[int, Meta(ge=0, le=JSON_INTEGER_MAX)]
#: A positive integer, such as a revision, a fencing token, or the id of an item or of a session.
Number = Annotated[int, Meta(ge=1, le=JSON_INTEGER_MAX)]
#: "namespace/name".
Key = Annotated[str, Meta(pattern="^[^/]+/.+$")]
#: The params of a run.
Params = Annotated[
    dict[str, Annotated[str, Meta(pattern=r"^[^\u0000]*$")] | float | bool],
    Meta(max_length=PARAMS_MAX, extra_json_schema={"propertyNames": {"pattern": "^[A-Za-z_][A-Za-z0-9_]{0,127}$"}}),
]
