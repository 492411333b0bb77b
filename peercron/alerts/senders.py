"""Sends messages to channels, with one function for each kind of channel."""

from __future__ import annotations

import asyncio
import hashlib
import hmac
import json
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit, urlunsplit

import aiohttp

from peercron.alerts.daemon_threads import in_daemon_thread
from peercron.alerts.mail import MailSettings, NotDelivered, send_mail
from peercron.alerts.message import OVER, Message, plain, title_of
from peercron.alerts.run_command import run_command
from peercron.core.model.alerts import Channel, ChannelKind

#: The time limit for sending a message is SEND_S, plus NOTICE_S for each notice in it. The shell command of a channel
#: is killed after SEND_S, whatever the number of notices.
SEND_S: Final = 20.0
#: Additional time for each notice in a message, because PagerDuty gets each notice in a request of its own.
NOTICE_S: Final = 0.5
#: Maximum number of notices in a message to PagerDuty. Each notice takes one request, and a channel usually gets at
#: most one message a minute. So this value stays below PagerDuty's limit of 120 requests a minute.
PAGERDUTY_NOTICES_MAX: Final = 100
#: Replaces the secret of a channel in answers and errors.
HIDDEN: Final = "(secret)"
#: Finds the long parts of a secret, such as a token in a URL. These are hidden too, because an answer may quote only a
#: part of the secret. Parts with fewer than 8 characters stay visible, because they may be ordinary words.
_SECRET_PARTS: Final = re.compile(r"[\w-]{8,}")
#: At most this much is read from a file that contains a secret.
SECRET_BYTES_MAX: Final = 16 * 1024
#: If a service answers 429 (too many requests), the node waits and sends the request again. This is the maximum total
#: duration of these pauses.
PATIENCE_S: Final = 10.0
#: Pause after a 429 response whose `Retry-After` header is missing or not in seconds.
PAUSE_S: Final = 1.0
#: At most this many characters of an answer are kept.
ANSWER_CHARS_MAX: Final = 300
#: Longest text in one request to a service. Slack cuts longer texts off. NTFY_CHARS_MAX is low because ntfy
#: counts bytes, and a character can take 4 bytes.
SLACK_CHARS_MAX: Final = 30_000
DISCORD_CHARS_MAX: Final = 2_000
TEAMS_CHARS_MAX: Final = 20_000
NTFY_CHARS_MAX: Final = 1_000
#: PagerDuty refuses events with a longer `dedup_key`.
PAGERDUTY_KEY_CHARS_MAX: Final = 255
PAGERDUTY_URL: Final = "https://events.pagerduty.com/v2/enqueue"


class NotSent(Exception):
    """The receiver has not confirmed the whole message. The error says why."""


class Outbox(NamedTuple):
    """The HTTP client and the mail settings with which a node sends messages."""

    session: aiohttp.ClientSession
    mail: MailSettings


async def send(outbox: Outbox, channel: Channel, message: Message) -> str:
    """Send a message to a channel. Returns the receiver's answer with the secret hidden. Raises NotSent on failure."""
    limit_s = SEND_S + NOTICE_S * len(message.notices)
    try:
        async with asyncio.timeout(limit_s):
            return await _without_secret(channel, await _SENDERS[channel.kind](outbox, channel, message))
    except TimeoutError:
        raise NotSent(f"no answer within {limit_s:g} s") from None
    except aiohttp.InvalidURL:
        raise NotSent(f"{channel.file or 'the target'} has no valid URL") from None
    except (OSError, ValueError, aiohttp.ClientError, NotDelivered, NotSent) as error:
        raise NotSent(await _without_secret(channel, str(error) or type(error).__name__)) from None


async def _without_secret(channel: Channel, text: str) -> str:
    """Hide the secret of a channel in a text, and also long parts of the secret.

    The secret is the URL or key in the channel's file. The URL's host name stays visible where it appears alone.
    """
    if channel.file:
        with suppress(OSError, ValueError):
            secret = await _read(channel.file)
            host, _, path = secret.partition("://")[2].partition("/") if "://" in secret else ("", "", secret)
            for part in (secret, *_SECRET_PARTS.findall(f"{host.rpartition('@')[0]} {path}")):
                text = text.replace(part, HIDDEN) if part else text
    return text


async def _mail(outbox: Outbox, channel: Channel, message: Message) -> str:
    return await in_daemon_thread(send_mail, outbox.mail, channel.target.split(","), message)


async def _slack(outbox: Outbox, channel: Channel, message: Message) -> str:
    url, answer = await _secret_target(channel), ""
    for part in _parts(f"*{_for_slack(message.title)}*\n{_for_slack(message.text)}", SLACK_CHARS_MAX):
        answer = await _post(outbox, url, {"text": part})
    return answer


def _for_slack(text: str) -> str:
    """Escape a text, so that Slack finds no mentions or links in it, such as <!channel> in the output of a job."""
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")


async def _discord(outbox: Outbox, channel: Channel, message: Message) -> str:
    url, answer = await _secret_target(channel), ""
    for part in _parts(f"**{message.title}**\n{message.text}", DISCORD_CHARS_MAX):
        answer = await _post(outbox, url, {"content": part, "allowed_mentions": {"parse": []}})
    return answer


def _parts(text: str, chars_max: int) -> Iterator[str]:
    """Yield a text in parts of at most `chars_max` characters. If possible, a part ends at the end of a line."""
    while len(text) > chars_max:
        end = text.rfind("\n", 1, chars_max) + 1 or chars_max
        yield text[:end]
        text = text[end:]
    yield text


async def _teams(outbox: Outbox, channel: Channel, message: Message) -> str:
    url, answer = await _secret_target(channel), ""
    for part in _parts(message.text, TEAMS_CHARS_MAX):
        blocks = [
            {"type": "TextBlock", "text": text, "wrap": True, "weight": weight}
            for text, weight in ((message.title, "bolder"), (part, "default"))
        ]
        card = {"type": "AdaptiveCard", "version": "1.4", "body": blocks}
        attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
        answer = await _post(outbox, url, {"type": "message", "attachments": [attachment]})
    return answer


async def _ntfy(outbox: Outbox, channel: Channel, message: Message) -> str:
    """Send a message. Its title is in the JSON body, because an HTTP header cannot contain every character."""
    url = urlsplit(await _secret_target(channel))
    path, _, topic = url.path.rstrip("/").rpartition("/")
    server, answer = urlunsplit(url._replace(path=path or "/")), ""
    for part in _parts(message.text, NTFY_CHARS_MAX):
        answer = await _post(outbox, server, {"topic": topic, "title": message.title, "message": part})
    return answer


async def _webhook(outbox: Outbox, channel: Channel, message: Message) -> str:
    body = json.dumps(
        {"id": message.id, "title": message.title, "text": message.text, "notices": list(map(plain, message.notices))}
    ).encode()
    headers = {"Content-Type": "application/json", "Idempotency-Key": message.id}
    if channel.file:
        key = (await _read(channel.file)).encode()
        headers["X-Peercron-Signature-256"] = f"sha256={hmac.new(key, body, hashlib.sha256).hexdigest()}"
    return await _request(outbox, channel.target, body, headers)


async def _pagerduty(outbox: Outbox, channel: Channel, message: Message) -> str:
    """Send an event for each notice, or a single event if there is no notice.

    PagerDuty merges the events of one problem into one incident.
    """
    key, answer = await _read(channel.file), ""
    for notice in message.notices or (None,):
        event: dict[str, Any] = {"routing_key": key, "event_action": "trigger", "dedup_key": message.id}
        if notice is not None:
            event["dedup_key"] = f"{notice.problem.kind.value} {notice.problem.subject} {notice.problem.since_ms}"
            event["event_action"] = "resolve" if notice.kind in OVER else "trigger"
        if len(event["dedup_key"]) > PAGERDUTY_KEY_CHARS_MAX:
            event["dedup_key"] = hashlib.sha256(event["dedup_key"].encode()).hexdigest()
        is_one_of_many = notice is not None and len(message.notices) > 1
        event["payload"] = {
            "summary": title_of(notice) if notice is not None and is_one_of_many else message.title,
            "source": "peercron",
            "severity": "error",
            "custom_details": plain(notice) if notice is not None and is_one_of_many else {"text": message.text},
        }
        answer = await _post(outbox, channel.target or PAGERDUTY_URL, event)
    return answer


async def _command(_: Outbox, channel: Channel, message: Message) -> str:
    """Run the shell command of a channel, with the text of the message and a newline as standard input."""
    code, output = await in_daemon_thread(
        run_command, channel.target, f"{message.text}\n", message.title, 4 * ANSWER_CHARS_MAX, SEND_S
    )
    answer = output.decode(errors="replace").strip()[:ANSWER_CHARS_MAX]
    if code:
        raise NotSent(f"exit code {code}" + f": {answer}" * bool(answer))
    return answer or "exit code 0"


_SENDERS: Final[Mapping[ChannelKind, Callable[[Outbox, Channel, Message], Awaitable[str]]]] = {
    ChannelKind.MAIL: _mail,
    ChannelKind.SLACK: _slack,
    ChannelKind.TEAMS: _teams,
    ChannelKind.DISCORD: _discord,
    ChannelKind.NTFY: _ntfy,
    ChannelKind.PAGERDUTY: _pagerduty,
    ChannelKind.WEBHOOK: _webhook,
    ChannelKind.COMMAND: _command,
}


async def _secret_target(channel: Channel) -> str:
    """Return the URL of a channel: from the channel's file if it has one, otherwise from its target."""
    return await _read(channel.file) if channel.file else channel.target


async def _read(path: str) -> str:
    """Return the first non-empty line of a file with a secret, without the quotes around it."""
    return await in_daemon_thread(_first_line, path)


def _first_line(path: str) -> str:
    if not Path(path).is_file():  # reading a pipe could wait for ever
        raise FileNotFoundError(f"there is no regular file {path}")
    with Path(path).open(encoding="utf-8") as file:
        return next((line for each in file.read(SECRET_BYTES_MAX).splitlines() if (line := each.strip(" \t\"'"))), "")


async def _post(outbox: Outbox, url: str, body: Any) -> str:
    return await _request(outbox, url, json.dumps(body).encode(), {"Content-Type": "application/json"})


async def _request(outbox: Outbox, url: str, body: bytes, headers: Mapping[str, str]) -> str:
    waited_s = 0.0
    while True:
        answer, pause_s = await _try(outbox, url, body, headers)
        if not pause_s:
            return answer
        waited_s += pause_s
        if waited_s > PATIENCE_S:
            raise NotSent(answer)
        await asyncio.sleep(pause_s)


async def _try(outbox: Outbox, url: str, body: bytes, headers: Mapping[str, str]) -> tuple[str, float]:
    """Send a request once. Returns the answer, and the seconds to wait before a retry (0 if the request succeeded).

    Only status 429 leads to a retry. Raises NotSent for every other status of 300 or above.
    """
    async with outbox.session.post(url, data=body, headers=headers, allow_redirects=False) as response:
        text = (await response.content.read(ANSWER_CHARS_MAX)).decode(errors="replace").strip()
        answer = f"HTTP {response.status}" + (f": {text}" if text else "")
        if response.status == 429:
            try:
                return answer, max(0.1, float(response.headers.get("Retry-After", "")))
            except ValueError:  # no such header, or a date
                return answer, PAUSE_S
        if response.status >= 300:
            raise NotSent(answer)
        return answer, 0.0
