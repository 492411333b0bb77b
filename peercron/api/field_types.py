"""Types for request and response bodies, and the formats of their fields."""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec import Meta

from peercron.core.limits import LEASE_MS_MAX, LEASE_MS_MIN, PARAMS_MAX
from peercron.core.names import LETTERS
from peercron.units import DURATION_FORM, INSTANT_FORM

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
    """A JSON object. Fields without a default are always present. Unknown fields are not allowed.

    The OpenAPI document quotes the docstrings of the subclasses. The first paragraph describes the object. After it,
    lines like "ttl: lifetime" describe the fields.
    """


#: An instant in a response.
Instant = Annotated[str, Meta(pattern=rf"^{DATE}T{TIME}\.[0-9]{{3}}Z$", extra_json_schema={"format": "date-time"})]
#: An instant in a request.
InputInstant = Annotated[
    str, Meta(pattern=f"^{INSTANT}$", description=INSTANT_FORM, extra_json_schema={"format": "date-time"})
]
#: A duration as text.
Duration = Annotated[str, Meta(pattern=DURATION, description=DURATION_FORM, examples=["30s"])]
#: A duration in a request: text like 30s, or a number of seconds.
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
