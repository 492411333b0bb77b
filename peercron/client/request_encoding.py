"""Encodes requests for the HTTP routes: durations, JSON bodies, and the names of keys, locks and queues."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import timedelta

from peercron.core.names import DEFAULT_NAMESPACE, Implied
from peercron.errors import ConfigError, Problem
from peercron.formats.api.caller_headers import IMPLIED_HEADER
from peercron.formats.api.credentials import split_pin
from peercron.formats.api.routes import empty_name
from peercron.system.serialization.json_conversion import to_json
from peercron.units import DURATION_FORM, Duration, parse_duration_ms

#: The namespace of a name that was written without one.
IMPLIED_NAMESPACE = Implied(DEFAULT_NAMESPACE)
#: JSON cannot represent nan and inf. To report where they are, the client searches a value this many levels deep.
DEPTH_MAX = 100


@dataclass(frozen=True, slots=True)
class Request:
    """A request that any node can answer.

    Args:
        method: HTTP method.
        path: path of the route.
        body: bytes are sent as they are, anything else as JSON. None: no body.
        params: query parameters.
        headers: HTTP headers. Content-Type is not among them, because it follows from the body.
        on_accepted: called when the leader has accepted the release of a lock. The response follows after the commit.
            Only a `FrameConnection` reports this.
    """

    method: str
    path: str
    body: object = None
    params: Mapping[str, object] | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    on_accepted: Callable[[], object] | None = None


def seconds(duration: Duration) -> float:
    """Convert a duration to seconds.

    >>> seconds("1m30s"), seconds(2), seconds(timedelta(milliseconds=5))
    (90.0, 2.0, 0.005)
    """
    if isinstance(duration, str):
        return parse_duration_ms(duration) / 1_000
    found_s = duration.total_seconds() if isinstance(duration, timedelta) else float(duration)
    if not math.isfinite(found_s):
        raise ConfigError([Problem("duration", f"must be finite, got {found_s}; use {DURATION_FORM}, or seconds")])
    return found_s


def format_duration(duration: Duration) -> str:
    """Format a duration for the HTTP routes, in milliseconds.

    >>> format_duration(1.5)
    '1500ms'
    """
    return f"{round(seconds(duration) * 1_000)}ms"


def path_header(base_url: str, path: str) -> dict[str, str]:
    """Return the header that repeats the path of a request, if the node is behind a proxy under a prefix.

    Such a proxy may decode %2F in a name. The header lets the node undo that.

    >>> path_header("https://shop/cron", "/v1/jobs/ops%2Fa"), path_header("https://shop/", "/v1/jobs/ops%2Fa")
    ({'Peercron-Path': '/v1/jobs/ops%2Fa'}, {})
    """
    return {"Peercron-Path": path.partition("?")[0]} if base_url.rstrip("/").count("/") > 2 else {}


def authorization(token: str) -> dict[str, str]:
    """Return the header with the access token, or no header if the token is empty. The pin stays with the client.

    Raises ConfigError unless the token is printable ASCII, because a header cannot contain other characters.

    >>> authorization("pcr_12")
    {'Authorization': 'Bearer pcr_12'}
    """
    if not (token.isascii() and token.isprintable()):
        raise ConfigError([Problem("token", "must be one line of ASCII characters, like pcr_…")])
    bare, _ = split_pin(token)
    return {"Authorization": f"Bearer {bare}"} if bare else {}


def encode_body(body: object) -> tuple[bytes | None, dict[str, str]]:
    """Return a request body as bytes, and its Content-Type header."""
    if body is None or isinstance(body, bytes):
        return body, {} if body is None else {"Content-Type": "application/octet-stream"}
    return as_json(body), {"Content-Type": "application/json"}


def as_json(value: object, what: str = "") -> bytes:
    """Encode a value as JSON.

    Args:
        value: anything that `json_conversion.to_json` accepts.
        what: name of the value in error messages.

    Raises:
        ConfigError: the value contains nan, inf, or a datetime without a time zone.
        TypeError: the value contains an object that cannot be converted to JSON.

    >>> as_json({"n": 1})
    b'{"n": 1}'
    """
    try:
        try:
            return json.dumps(value, allow_nan=False, default=to_json).encode()
        except TypeError:  # `default` is not called for keys, such as UUIDs
            return json.dumps(to_json(value), allow_nan=False).encode()
    except ValueError as error:
        problems = [
            Problem(where, f"must be a finite number, got {number}: JSON has neither nan nor inf")
            for where, number in _non_finite_numbers(value, what)
        ]
        raise ConfigError(problems or [Problem(what, f"cannot be written as JSON: {error}")]) from None


def as_stored(value: object, what: str) -> bytes:
    """Return bytes as they are, and anything else as JSON. Raises like `as_json`, and ConfigError for a lone surrogate.

    A node does not take such a text for JSON, so a reader would get bytes.
    """
    if isinstance(value, bytes):
        return value
    content = as_json(value, what)
    if b"\\ud" in content:
        try:
            json.dumps(json.loads(content), ensure_ascii=False).encode()
        except UnicodeEncodeError as error:
            why = f"must be valid Unicode, but has the surrogate {error.object[error.start]!a}; store bytes instead"
            raise ConfigError([Problem(what, why)]) from None
    return content


def _non_finite_numbers(value: object, where: str, depth: int = 0) -> Iterator[tuple[str, float]]:
    """Yield each nan and inf in a value, with its path. Searches DEPTH_MAX levels of mappings, lists and tuples."""
    parts: Iterable[tuple[str, object]] = ()
    if isinstance(value, float) and not math.isfinite(value):
        yield where, value
    elif isinstance(value, Mapping):
        parts = ((f"{where}.{key}" if where else str(key), each) for key, each in value.items())
    elif isinstance(value, list | tuple):
        parts = ((f"{where}[{n}]", each) for n, each in enumerate(value))
    if depth < DEPTH_MAX:
        for inner, each in parts:
            yield from _non_finite_numbers(each, inner, depth + 1)


def revision_header(if_revision: int | None) -> dict[str, str]:
    """Return the header that makes a write succeed only if the key has this revision.

    With 0, the key must not exist. With None, the write is unconditional and no header is returned.
    """
    if if_revision is None:
        return {}
    return {"If-Match": f'"{if_revision}"'} if if_revision else {"If-None-Match": "*"}


def key_parameters(key: str) -> dict[str, str]:
    """Return the path parameters of a key of the shared state. Raises the errors of `key_parts`."""
    namespace, name = key_parts(key)
    return {"namespace": namespace if ":" in key else IMPLIED_NAMESPACE, "key": name}


def name_parameters(what: str, name: str) -> dict[str, str]:
    """Return the path parameters of a lock or a queue. Raises the errors of `name_parts`."""
    namespace, inner = name_parts(what, name)
    is_implied = "/" not in name or isinstance(name, Implied)
    return {"namespace": IMPLIED_NAMESPACE if is_implied else namespace, "name": inner}


def key_parts(key: str) -> tuple[str, str]:
    """Split a key into namespace and name. Raises ConfigError if either is empty."""
    return _split("key", key, ":")


def name_parts(what: str, name: str) -> tuple[str, str]:
    """Split the name of a lock or a queue into namespace and name.

    Raises ConfigError if one of the two is empty, or if there is more than one slash. `what` is "lock" or "queue", for
    the error message.
    """
    namespace, inner = _split(what, name, "/")
    if "/" in inner:
        form = "NAME or NAMESPACE/NAME, with one slash"
        raise ConfigError([Problem(what, f"must be {form}, got {name!r:.99}")])
    return namespace, inner


def _split(what: str, name: str, separator: str) -> tuple[str, str]:
    namespace, found, inner = name.partition(separator)
    parts = (namespace, inner) if found else (DEFAULT_NAMESPACE, name)
    if not all(parts):
        raise empty_name(what, name)
    return parts


def implied_header(path: str) -> dict[str, str]:
    """Return the header that lets the node put the caller's own namespace into the path, if the user has named none."""
    return {IMPLIED_HEADER: "1"} if isinstance(path, Implied) else {}
