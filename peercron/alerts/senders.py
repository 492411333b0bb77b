"""Sends messages to channels, with one function for each kind of channel. `services` has the formats."""

from __future__ import annotations

import asyncio
import codecs
import hashlib
import hmac
import io
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import aiohttp

from peercron.alerts.daemon_threads import in_daemon_thread
from peercron.alerts.failures import (
    MeansMissing,
    NotHandedOver,
    NotSent,
    Rejected,
    ServerUnusable,
    TooLarge,
)
from peercron.alerts.mail import MailSettings, send_mail
from peercron.alerts.message import Message, in_place_of
from peercron.alerts.run_command import run_command
from peercron.alerts.services import dingtalk, discord, feishu, ntfy, pagerduty, slack, teams, webhook, wecom
from peercron.alerts.services.answers import verdict_of
from peercron.alerts.smtp import Receipt
from peercron.alerts.wording import OVER
from peercron.clock import SystemClock
from peercron.core.model.alerts import Channel, ChannelKind, Notice, OpenAlert
from peercron.first_use import dataclass, lazy_pattern
from peercron.system.host.file_status import is_file
from peercron.system.host.references import Unresolved, resolve_reference
from peercron.system.net.retry_after import retry_after_s
from peercron.system.net.tls.extra_authorities import trust_for
from peercron.system.service_steps import advised
from peercron.system.text.decoding import TextError, without_byte_order_mark

log = logging.getLogger(__name__)

#: The time limit for sending a message is SEND_S, plus NOTICE_S for each notice in it. The shell command of a channel
#: is killed after SEND_S, whatever the number of notices.
SEND_S: Final = 20.0
#: Additional time for each notice in a message, because PagerDuty gets each notice in a request of its own.
NOTICE_S: Final = 0.5
#: Replaces the secret of a channel in answers and errors.
HIDDEN: Final = "(secret)"
#: Finds the long parts of a secret, such as a token in a URL. These are hidden too, because an answer may quote only a
#: part of the secret. Parts with fewer than 8 characters stay visible, because they may be ordinary words.
_SECRET_PARTS: Final = lazy_pattern(r"[\w-]{8,}")
#: The name of a parameter in DingTalk's URLs, which its errors use too.
_NO_SECRET: Final = "access_token"
#: The signature in a URL that an error quotes.
_SIGNATURE: Final = lazy_pattern(r"(?<=[?&]sign=)[\w%+/=]+")
#: At most this much is read from a file that contains a secret.
SECRET_BYTES_MAX: Final = 16 * 1024
#: If a service answers 429 (too many requests), the node waits and sends the request again. This is the maximum total
#: duration of these pauses.
PATIENCE_S: Final = 10.0
#: Pause after a 429 response whose `Retry-After` header is missing or not valid.
PAUSE_S: Final = 1.0
#: At most this many characters of an answer are kept.
ANSWER_CHARS_MAX: Final = 300
#: An answer in JSON is read up to this size, and for this time after its beginning. No robot's error is longer.
JSON_ANSWER_BYTES_MAX: Final = 16 * 1024
REST_OF_ANSWER_S: Final = 2.0
#: The statuses that refuse a request as it is, so that repeating it cannot help.
_REJECTIONS: Final[Mapping[int, type[NotSent]]] = {400: Rejected, 413: TooLarge, 422: Rejected}
#: The exit codes of a shell that has not found a program, or cannot execute it.
_NO_PROGRAM: Final = (126, 127)
#: The part of SEND_S in which a connection must be made. A node that makes none has certainly sent nothing.
CONNECT_SHARE: Final = 0.9
_JSON: Final = {"Content-Type": "application/json"}


class NoWayOut(aiohttp.ClientError, OSError):
    """A request has not reached its server, because of a forward proxy or the lack of one."""

    def __str__(self) -> str:
        return self.strerror or ""


#: The errors of a request that has certainly not reached its server.
NOT_CONNECTED: Final = (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError, NoWayOut)

#: Identifies a notice however it is worded: its problem, its time, and whether it ends the problem.
NoticeId = tuple[OpenAlert, int, bool]


def notice_id(notice: Notice) -> NoticeId:
    return notice.problem, notice.at_ms, notice.kind in OVER


@dataclass(slots=True)
class Delivery:
    """A message on its way to a channel, and what the receiver has said to its parts."""

    channel: Channel
    message: Message
    #: If a message takes several requests: those that were accepted. A request that is no notice is a text.
    accepted: set[NoticeId | str] = field(default_factory=set)
    #: For a mail that was accepted: which addresses have not got it.
    receipt: Receipt | None = None


class Outbox(NamedTuple):
    """The HTTP client and the mail settings with which a node sends messages."""

    session: aiohttp.ClientSession
    mail: MailSettings


async def send(outbox: Outbox, channel: Channel, message: Message) -> str:
    """Send a message to a channel. Returns the receiver's answer with the secret hidden. Raises NotSent on failure."""
    return await _try_message(outbox, Delivery(channel, message))


async def deliver(outbox: Outbox, delivery: Delivery) -> str:
    """Send the parts of a message that were not yet accepted. Returns and raises as `send`.

    Rejected means that the channel works, but has refused the rest of the message for good.
    """
    try:
        return await _try_message(outbox, delivery)
    except Rejected as rejection:
        if not delivery.accepted:
            try:
                await _try_message(outbox, replace(delivery, message=in_place_of(delivery.message), accepted=set()))
            except NotSent as failure:
                raise NotSent(str(rejection), failure.retry_after_s) from None
        raise


async def _try_message(outbox: Outbox, delivery: Delivery) -> str:
    channel = delivery.channel
    limit_s = SEND_S + NOTICE_S * len(delivery.message.entries)
    try:
        async with asyncio.timeout(limit_s):
            return await _without_secret(channel, await _SENDERS[channel.kind](outbox, delivery))
    except aiohttp.ConnectionTimeoutError:
        raise NotHandedOver(f"no connection within {SEND_S * CONNECT_SHARE:g} s") from None
    except TimeoutError:
        raise NotSent(f"no answer within {limit_s:g} s") from None
    except aiohttp.InvalidURL:
        raise MeansMissing(f"{channel.file or 'the target'} has no valid URL") from None
    except NotSent as error:
        raise type(error)(advised(await _without_secret(channel, str(error)), error), error.retry_after_s) from None
    except (OSError, ValueError, aiohttp.ClientError, Unresolved) as error:
        reason = await _without_secret(channel, str(error) or type(error).__name__)
        raise _failure_for(error)(advised(reason, error)) from None


def _failure_for(error: Exception) -> type[NotSent]:
    if isinstance(error, Unresolved):
        return MeansMissing
    return NotHandedOver if isinstance(error, (ServerUnusable, *NOT_CONNECTED)) else NotSent


async def _without_secret(channel: Channel, text: str) -> str:
    """Hide the secret of a channel in a text, and also long parts of the secret.

    The secret is the URL or key in the channel's file. The URL's host name stays visible where it appears alone.
    """
    if channel.token is not None:
        with suppress(OSError, Unresolved):
            text = text.replace(await _token(channel), HIDDEN)
    if channel.file:
        with suppress(MeansMissing):
            secret = await _read(channel.file)
            host, _, path = secret.partition("://")[2].partition("/") if "://" in secret else ("", "", secret)
            for part in (secret, *_SECRET_PARTS.findall(f"{host.rpartition('@')[0]} {path}")):
                text = text.replace(part, HIDDEN) if part not in ("", _NO_SECRET) else text
    return _SIGNATURE.sub(HIDDEN, text)


async def _mail(outbox: Outbox, delivery: Delivery) -> str:
    addresses, only = delivery.channel.target.split(","), delivery.receipt.deferred if delivery.receipt else None
    receipt = delivery.receipt = await in_daemon_thread(send_mail, outbox.mail, addresses, delivery.message, only)
    return receipt.text


async def _slack(outbox: Outbox, delivery: Delivery) -> str:
    url = await _secret_target(delivery.channel)
    return await _post(outbox, ChannelKind.SLACK, url, await asyncio.to_thread(slack.body_of, delivery.message))


async def _discord(outbox: Outbox, delivery: Delivery) -> str:
    url = discord.with_confirmation(await _secret_target(delivery.channel))
    return await _post(outbox, ChannelKind.DISCORD, url, await asyncio.to_thread(discord.body_of, delivery.message))


async def _teams(outbox: Outbox, delivery: Delivery) -> str:
    url = await _secret_target(delivery.channel)

    async def post(bytes_max: int) -> str:
        body = await asyncio.to_thread(teams.body_of, delivery.message, bytes_max)
        return await _post(outbox, ChannelKind.TEAMS, url, body)

    try:
        return await post(teams.BODY_BYTES_MAX)
    except TooLarge:
        return await post(teams.SHORT_BODY_BYTES_MAX)


async def _dingtalk(outbox: Outbox, delivery: Delivery) -> str:
    url = await _secret_target(delivery.channel)
    if secret := await _token(delivery.channel):
        url = dingtalk.signed(url, secret, SystemClock().wall_ms())
    return await _post(outbox, ChannelKind.DINGTALK, url, await asyncio.to_thread(dingtalk.body_of, delivery.message))


async def _feishu(outbox: Outbox, delivery: Delivery) -> str:
    url, body = await _secret_target(delivery.channel), await asyncio.to_thread(feishu.body_of, delivery.message)
    if secret := await _token(delivery.channel):
        body = feishu.signed(body, secret, SystemClock().wall_ms())
    return await _post(outbox, ChannelKind.FEISHU, url, body)


async def _wecom(outbox: Outbox, delivery: Delivery) -> str:
    url = await _secret_target(delivery.channel)
    return await _post(outbox, ChannelKind.WECOM, url, await asyncio.to_thread(wecom.body_of, delivery.message))


async def _ntfy(outbox: Outbox, delivery: Delivery) -> str:
    topic_url, headers = await _secret_target(delivery.channel), dict(_JSON)
    if token := await _token(delivery.channel):
        headers["Authorization"] = f"Bearer {token}"
    url, body = await asyncio.to_thread(ntfy.request_of, topic_url, delivery.message)
    return await _request(outbox, ChannelKind.NTFY, url, json.dumps(body).encode(), headers)


async def _webhook(outbox: Outbox, delivery: Delivery) -> str:
    channel, message = delivery.channel, delivery.message
    body = json.dumps(await asyncio.to_thread(webhook.body_of, message)).encode()
    headers = {"Content-Type": "application/json", "Idempotency-Key": message.id}

    async def post(key: str) -> str:
        if channel.file:
            headers["X-Peercron-Signature-256"] = f"sha256={hmac.new(key.encode(), body, hashlib.sha256).hexdigest()}"
        return await _request(outbox, ChannelKind.WEBHOOK, channel.target, body, headers)

    # The receiver's copy of the key may have the byte-order mark of the file, or not. The header takes one signature.
    key = await _read(channel.file, keeps_mark=True) if channel.file else ""
    try:
        return await post(key)
    except NotSent as failure:
        if failure.status not in (401, 403) or not key.startswith("\ufeff"):
            raise
    return await post(await _read(channel.file))


async def _pagerduty(outbox: Outbox, delivery: Delivery) -> str:
    """Send one event after the other. An incident whose details are rejected goes without them."""
    channel, message, accepted = delivery.channel, delivery.message, delivery.accepted
    key, url, answer = await _read(channel.file), channel.target or pagerduty.URL, ""
    for entry in [each for each in message.entries if notice_id(each.notice) not in accepted]:
        event = pagerduty.event_of(key, message, entry)
        try:
            answer = await _post(outbox, ChannelKind.PAGERDUTY, url, event)
        except Rejected:
            answer = await _post_plain_event(outbox, url, pagerduty.without_details(event))
        accepted.add(notice_id(entry.notice))
    others = pagerduty.requests_without_problem(key, url, message) if message.digest or not message.subjects else []
    for number, (other_url, event) in enumerate(others):
        if (part := f"{message.id} {number}") not in accepted:
            try:
                answer = await _post(outbox, ChannelKind.PAGERDUTY, other_url, event)
            except NotSent as error:
                if event.get("event_action") == "resolve":
                    raise NotSent(f"the incident was opened, but not resolved: {error}", error.retry_after_s) from None
                raise
            accepted.add(part)
    return answer


async def _post_plain_event(outbox: Outbox, url: str, event: dict[str, Any]) -> str:
    try:
        return await _post(outbox, ChannelKind.PAGERDUTY, url, event)
    except Rejected as error:  # only the key or the URL is left to be wrong
        raise NotSent(str(error)) from None


async def _command(_: Outbox, delivery: Delivery) -> str:
    """Run the shell command of a channel, with the text of the message and a newline as standard input."""
    channel, message = delivery.channel, delivery.message
    code, output = await in_daemon_thread(
        run_command, channel.target, f"{message.text}\n", message.title, 4 * ANSWER_CHARS_MAX, SEND_S
    )
    answer = output.decode(errors="replace").strip()[:ANSWER_CHARS_MAX]
    if code:
        failure = MeansMissing if code in _NO_PROGRAM else NotSent
        raise failure(f"exit code {code}" + f": {answer}" * bool(answer))
    return answer or "exit code 0"


_SENDERS: Final[Mapping[ChannelKind, Callable[[Outbox, Delivery], Awaitable[str]]]] = {
    ChannelKind.MAIL: _mail,
    ChannelKind.SLACK: _slack,
    ChannelKind.TEAMS: _teams,
    ChannelKind.DISCORD: _discord,
    ChannelKind.NTFY: _ntfy,
    ChannelKind.PAGERDUTY: _pagerduty,
    ChannelKind.WEBHOOK: _webhook,
    ChannelKind.COMMAND: _command,
    ChannelKind.DINGTALK: _dingtalk,
    ChannelKind.FEISHU: _feishu,
    ChannelKind.WECOM: _wecom,
}


async def missing_secret(channel: Channel) -> str:
    """Return why this node cannot read the file or the token of a channel, or ""."""
    try:
        if channel.file:
            await _read(channel.file)
        await _token(channel)
    except (MeansMissing, Unresolved) as error:
        return str(error)
    return ""


async def _token(channel: Channel) -> str:
    """Return the access token or the signing secret of a channel, or "" if it has none. Raises Unresolved."""
    return await in_daemon_thread(resolve_reference, "token", channel.token) if channel.token is not None else ""


async def _secret_target(channel: Channel) -> str:
    """Return the URL of a channel: from the channel's file if it has one, otherwise from its target."""
    return await _read(channel.file) if channel.file else channel.target


async def _read(path: str, *, keeps_mark: bool = False) -> str:
    """Return the first non-empty line of a file with a secret, without the quotes around it. Raises MeansMissing."""
    try:
        return await in_daemon_thread(partial(_first_line, keeps_mark=keeps_mark), path)
    except TextError as error:
        raise MeansMissing(f"{path} {error}") from None
    except (OSError, ValueError) as error:
        raise MeansMissing(str(error)) from None


def _first_line(path: str, *, keeps_mark: bool) -> str:
    if not is_file(Path(path)):  # reading a pipe could wait for ever
        raise FileNotFoundError(f"there is no regular file {path}")
    with Path(path).open("rb") as file:
        data = file.read(4 * (SECRET_BYTES_MAX + 2))  # a character has at most 4 bytes
    data = data if keeps_mark and data.startswith(codecs.BOM_UTF8) else without_byte_order_mark(data)
    text = io.TextIOWrapper(io.BytesIO(data), encoding="utf-8").read(SECRET_BYTES_MAX + 1)
    secret = next((line for each in text.splitlines() if (line := each.strip(" \t\"'"))), "")
    if len(text) > SECRET_BYTES_MAX and len(text.lstrip().splitlines()) < 2:
        raise ValueError(f"the first line of {path} is longer than {SECRET_BYTES_MAX} characters")
    return secret


async def _post(outbox: Outbox, kind: ChannelKind, url: str, body: Any) -> str:
    return await _request(outbox, kind, url, json.dumps(body).encode(), _JSON)


async def _request(outbox: Outbox, kind: ChannelKind, url: str, body: bytes, headers: Mapping[str, str]) -> str:
    waited_s = 0.0
    while True:
        answer, pause_s = await _try(outbox, kind, url, body, headers)
        if not pause_s:
            return answer
        waited_s += pause_s
        if waited_s > PATIENCE_S:
            raise NotSent(answer, pause_s)
        await asyncio.sleep(pause_s)


async def _try(
    outbox: Outbox, kind: ChannelKind, url: str, body: bytes, headers: Mapping[str, str]
) -> tuple[str, float]:
    """Send a request once. Returns the answer, and the seconds to wait before a retry (0 if the request succeeded).

    Only status 429 leads to a retry. Raises NotSent for every other answer that means a status of 300 or above.
    """
    timeout = aiohttp.ClientTimeout(connect=SEND_S * CONNECT_SHARE)
    async with outbox.session.post(
        url, data=body, headers=headers, timeout=timeout, allow_redirects=False, ssl=await trust_for(url)
    ) as response:
        content = await _content_of(response)
        verdict = verdict_of(kind, url, response.status, content.decode("utf-8-sig", "replace").strip())
        text = content[:ANSWER_CHARS_MAX].decode(errors="replace").strip()
        answer = f"HTTP {response.status}" + f": {text}" * bool(text) + f"; {verdict.advice}" * bool(verdict.advice)
        if verdict.status == 429:
            return answer, _pause_s(response.headers.get("Retry-After", ""))
        if verdict.status >= 300:
            raise _REJECTIONS.get(verdict.status, NotSent)(answer, verdict.pause_s, status=response.status)
        if verdict.doubt:
            log.warning("alert_not_confirmed", extra={"host": response.url.host, "reason": verdict.doubt})
            return f"{answer}; the message counts as sent, but {verdict.doubt}", 0.0
        return answer.partition(": {")[0] if kind is ChannelKind.DISCORD else answer, 0.0  # it repeats the message


async def _content_of(response: aiohttp.ClientResponse) -> bytes:
    """Return the beginning of an answer. Of a JSON object it returns more, because that may have an error code."""
    content = b""
    try:
        content = await response.content.readexactly(ANSWER_CHARS_MAX)
        if content.lstrip().startswith(b"{"):
            with suppress(TimeoutError, aiohttp.ClientError):  # the status and the beginning then decide
                async with asyncio.timeout(REST_OF_ANSWER_S):
                    content += await response.content.readexactly(JSON_ANSWER_BYTES_MAX - len(content))
    except asyncio.IncompleteReadError as short:
        content += short.partial
    return content


def _pause_s(retry_after: str) -> float:
    """Return the pause that a `Retry-After` header asks for. It has seconds or a date."""
    seconds = retry_after_s(retry_after, SystemClock().wall_ms())
    return max(0.1, seconds) if seconds else PAUSE_S
