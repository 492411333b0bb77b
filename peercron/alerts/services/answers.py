"""Finds the true outcome of a request in its answer. Some services refuse a message with status 200."""

from __future__ import annotations

import json
import re
from collections.abc import Container, Mapping
from typing import Any, Final, NamedTuple

from peercron.alerts.services import teams
from peercron.core.model.alerts import ChannelKind
from peercron.first_use import lazy_pattern


class Verdict(NamedTuple):
    """The meaning of an answer."""

    #: The HTTP status that has this meaning.
    status: int
    advice: str = ""
    #: The time for which the service takes no further request. 0: it has named none.
    pause_s: float = 0.0


_FAILED: Final = Verdict(502)
_REJECTED: Final = Verdict(400)
_TOO_LARGE: Final = Verdict(413)
#: The robots count their requests by the minute. DingTalk then blocks a robot for ten minutes.
_LIMITED: Final = Verdict(503, pause_s=60.0)
_BLOCKED: Final = Verdict(503, pause_s=600.0)
_SIGNATURE: Final = "the signing secret (--token-from) and the clock"
_KEYWORD: Final = "use the name of the cluster as the robot's keyword"
_ADDRESSES: Final = "allow the addresses of all nodes"

#: Kind of robot -> error code -> its meaning. With any other code, the message waits for a later try.
_ERRORS: Final[Mapping[ChannelKind, Mapping[int, Verdict]]] = {
    ChannelKind.DINGTALK: {
        130101: _BLOCKED,
        310000: Verdict(403, f"check {_SIGNATURE}, {_KEYWORD}, or {_ADDRESSES}"),
        410100: _BLOCKED,
        **dict.fromkeys(range(430101, 430105), _REJECTED),  # a link or a text is not allowed
        460101: _TOO_LARGE,
    },
    ChannelKind.FEISHU: {
        9499: _REJECTED,
        11232: _LIMITED,
        19021: Verdict(403, f"check {_SIGNATURE}"),
        19022: Verdict(403, _ADDRESSES),
        19024: Verdict(403, _KEYWORD),
        19036: _TOO_LARGE,
        99991400: _LIMITED,
    },
    ChannelKind.WECOM: {40058: _REJECTED, 45002: _TOO_LARGE, 45009: _LIMITED},
}


class _Form(NamedTuple):
    """How robots word an error."""

    kinds: str
    code_key: str
    text_key: str
    #: Finds the path of such a robot in a URL.
    path: re.Pattern[str]
    #: The error codes of such robots. Other receivers use the same keys for a success, with codes such as 1 or 200.
    codes: tuple[Container[int], ...]


_ERRCODE: Final = _Form(
    "dingtalk or wecom",
    "errcode",
    "errmsg",
    re.compile(r"/(robot|cgi-bin/webhook)/send\?"),
    ({-1}, range(40_000, 1_000_000)),
)
_CODE: Final = _Form(
    "feishu",
    "code",
    "msg",
    re.compile("/open-apis/bot/"),
    ({9499, 99991400}, range(11_200, 11_300), range(19_001, 19_100)),
)
_NUMBER: Final = lazy_pattern("-?[0-9]{1,18}")
_SUCCESS: Final = lazy_pattern(r"\b(ok|success|successful|successfully)\b|成功", re.IGNORECASE)
_WEB_PAGE: Final = lazy_pattern(r"<(!doctype html|html)\b", re.IGNORECASE)


def verdict_of(kind: ChannelKind, url: str, status: int, body: str) -> Verdict:
    """Return the meaning of the answer to a request for a channel of this kind."""
    fields = _fields_of(body)
    if kind in _ERRORS:
        return _of_robot(kind, status, fields)
    if status >= 300:
        return Verdict(status)
    for form in (_ERRCODE, _CODE):
        if _is_error_of(form, url, fields):
            return Verdict(_FAILED.status, f"a robot has refused the message; it needs a channel of kind {form.kinds}")
    if kind is ChannelKind.WEBHOOK:  # its receiver may answer anything
        return Verdict(status)
    if _WEB_PAGE.match(body):
        return Verdict(_FAILED.status, f"this is a web page, and no answer of {kind}; check the URL")
    if fields.get("ok") is False or fields.get("success") is False:
        return _FAILED
    return Verdict(teams.status_in(body) if kind is ChannelKind.TEAMS and status == 200 else status)


def _of_robot(kind: ChannelKind, status: int, fields: Mapping[str, Any]) -> Verdict:
    """Return the meaning of a robot's answer. Only code 0 confirms a message. Feishu once named it `StatusCode`."""
    is_feishu = kind is ChannelKind.FEISHU
    code = _number(fields.get("code", fields.get("StatusCode")) if is_feishu else fields.get("errcode"))
    if is_feishu and "too many request" in str(fields.get("msg")).lower():  # it shares its code with a bad request
        return _LIMITED
    if code is not None and code in _ERRORS[kind]:
        return _ERRORS[kind][code]
    if status >= 300 or code == 0:
        return Verdict(status)
    return _FAILED if code else Verdict(_FAILED.status, f"this is no answer of {kind}; check the URL")


def _is_error_of(form: _Form, url: str, fields: Mapping[str, Any]) -> bool:
    """Return whether an answer is a robot's error. Behind a gateway, only its code and text tell that."""
    code, text = _number(fields.get(form.code_key)), fields.get(form.text_key)
    if not code or _SUCCESS.search(str(text)):
        return False
    is_worded = isinstance(text, str) or form is _ERRCODE
    return bool(form.path.search(url)) or (is_worded and any(code in codes for codes in form.codes))


def _fields_of(body: str) -> Mapping[str, Any]:
    try:
        found = json.loads(body)
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def _number(value: object) -> int | None:
    """Return a code, which may come as a number or as text."""
    return int(value) if isinstance(value, int | str) and _NUMBER.fullmatch(str(value)) else None
