"""Finds the true outcome of a request in its answer. Some services refuse a message with status 200."""

from __future__ import annotations

import json
import re
from collections.abc import Container, Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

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
    #: Why an answer that counts as a success may be a refusal. A script may answer anything after doing its work.
    doubt: str = ""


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
    #: The errors with which such robots usually refuse a message.
    known: Container[int]
    #: Where their other codes lie. Other receivers use the same keys for a success, with any code.
    ranges: tuple[Container[int], ...]


_ERRCODE: Final = _Form(
    "dingtalk or wecom",
    "errcode",
    "errmsg",
    re.compile(r"/(robot|cgi-bin/webhook)/send\?"),
    {*_ERRORS[ChannelKind.DINGTALK], *_ERRORS[ChannelKind.WECOM], 40008, 40035, 43004, 44004, 93000, 300001, 300005},
    ({-1}, range(40_000, 1_000_000)),
)
_CODE: Final = _Form(
    "feishu",
    "code",
    "msg",
    re.compile("/open-apis/bot/"),
    {*_ERRORS[ChannelKind.FEISHU], 19001, 19002},
    (range(11_200, 11_300), range(19_001, 19_100)),
)
_NUMBER: Final = lazy_pattern("-?[0-9]{1,18}")
_SUCCESS: Final = lazy_pattern(r"\b(ok|success|successful|successfully)\b|成功", re.IGNORECASE)
#: The text of a robot's code -1.
_BUSY: Final = lazy_pattern("system busy|系统繁忙", re.IGNORECASE)
#: The hosts whose answers are known. Any other host may be a script that takes the format of such a service.
_SERVICES: Final = lazy_pattern(r"(.*\.)?((slack|discord|discordapp|office|pagerduty)\.com|ntfy\.sh)")
_SLACK_ERRORS: Final = lazy_pattern(
    "not_authed|invalid_auth|token_revoked|account_inactive|missing_scope|channel_not_found|not_in_channel|is_archived"
)
_WEB_PAGE: Final = lazy_pattern(r"<(!doctype html|html)\b", re.IGNORECASE)


def verdict_of(kind: ChannelKind, url: str, status: int, body: str) -> Verdict:
    """Return the meaning of the answer to a request for a channel of this kind."""
    fields = _fields_of(body)
    if kind in _ERRORS:
        return _of_robot(kind, status, fields)
    if status >= 300:
        return Verdict(status)
    is_service, doubt = bool(_SERVICES.fullmatch(urlsplit(url).hostname or "")), ""
    for form in (_ERRCODE, _CODE):
        code, text = _number(fields.get(form.code_key)), str(fields.get(form.text_key) or "")
        if not code or _SUCCESS.search(text):
            continue
        if form.path.search(url) or (text and code in form.known) or (code == -1 and _BUSY.search(text)):
            return Verdict(_FAILED.status, f"a robot has refused the message; it needs a channel of kind {form.kinds}")
        if (text or form is _ERRCODE) and any(code in codes for codes in form.ranges):
            doubt = f"if this is the error of a robot, it needs a channel of kind {form.kinds}"
    if _WEB_PAGE.match(body) and (is_service or kind is not ChannelKind.WEBHOOK):
        doubt = f"this is a web page, and no answer of {kind}; check the URL"
    elif fields.get("ok") is False or fields.get("success") is False:
        doubt = "the answer denies a success"
        is_service |= bool(_SLACK_ERRORS.fullmatch(str(fields.get("error"))))
    if doubt and is_service:
        return Verdict(_FAILED.status, doubt)
    return Verdict(teams.status_in(body) if kind is ChannelKind.TEAMS and status == 200 else status, doubt=doubt)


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


def _fields_of(body: str) -> Mapping[str, Any]:
    try:
        found = json.loads(body)
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def _number(value: object) -> int | None:
    """Return a code, which may come as a number or as text."""
    return int(value) if isinstance(value, int | str) and _NUMBER.fullmatch(str(value)) else None
