"""Events for PagerDuty, which merges the events of one problem into one incident."""

from __future__ import annotations

import hashlib
from typing import Any, Final

from peercron.alerts.details import clipped
from peercron.alerts.message import Entry, Message
from peercron.alerts.services.webhook import notice_json
from peercron.alerts.wording import OVER, title_of
from peercron.core.model.alerts import incident_of

URL: Final = "https://events.pagerduty.com/v2/enqueue"
#: Maximum number of notices in a message. Each notice takes one request, and a channel usually gets at most one
#: message a minute. So this value stays below PagerDuty's limit of 120 requests a minute.
NOTICES_MAX: Final = 100
#: PagerDuty refuses events with a longer `dedup_key` or `summary`.
KEY_CHARS_MAX: Final = 255
SUMMARY_CHARS_MAX: Final = 1_024
#: PagerDuty refuses an event of more than 512 KB. In JSON, a character takes up to 12 bytes.
TEXT_CHARS_MAX: Final = 40_000


def event_of(routing_key: str, message: Message, entry: Entry) -> dict[str, Any]:
    """Return the event for one notice of a message. It says the same however many notices the message has."""
    notice, problem, node = entry.notice, entry.notice.problem, entry.details.node
    key = " ".join(map(str, incident_of(problem)))
    details = notice_json(entry) | {"text": entry.text(), "cluster": message.cluster, "node": node}
    payload = _payload(f"[{message.cluster}] {title_of(notice)}", node or message.cluster, details) | {
        "severity": "error",
        "component": problem.subject,
        "group": message.cluster,
        "class": problem.kind.value,
    }
    return _alert(routing_key, "resolve" if notice.kind in OVER else "trigger", key, payload, entry.details.url)


def without_details(event: dict[str, Any]) -> dict[str, Any]:
    """Return the event with only the fields that PagerDuty requires. It belongs to the same incident."""
    payload = {name: event["payload"][name] for name in ("summary", "source", "severity")}
    return {name: event[name] for name in ("routing_key", "event_action", "dedup_key")} | {"payload": payload}


def requests_without_problem(routing_key: str, url: str, message: Message) -> list[tuple[str, dict[str, Any]]]:
    """Return the URLs and events for a test message, or for the digest in a message. They leave no incident open.

    A digest is a change event, which wakes nobody. A test opens an incident and resolves it. So does a digest where
    change events are not available: with the key of a ruleset, which begins with R, or at another service's URL.
    """
    text = clipped("\n\n".join(message.digest) or message.text, TEXT_CHARS_MAX)
    payload = _payload(message.title, message.cluster, {"text": text, "cluster": message.cluster})
    if message.digest and url.endswith("/v2/enqueue") and not routing_key.startswith("R"):
        event = {"routing_key": routing_key, "payload": payload} | _links(message.url)
        return [(f"{url.removesuffix('enqueue')}change/enqueue", event)]
    payload["severity"] = "info" if message.digest else "error"  # a test must reach people as a problem does
    return [(url, _alert(routing_key, action, message.id, payload, message.url)) for action in ("trigger", "resolve")]


def _payload(summary: str, source: str, details: dict[str, Any]) -> dict[str, Any]:
    source = clipped(source, KEY_CHARS_MAX) or "peercron"
    return {"summary": clipped(summary, SUMMARY_CHARS_MAX), "source": source, "custom_details": details}


def _alert(routing_key: str, action: str, key: str, payload: dict[str, Any], url: str) -> dict[str, Any]:
    key = key if len(key) <= KEY_CHARS_MAX else hashlib.sha256(key.encode()).hexdigest()
    return {"routing_key": routing_key, "event_action": action, "dedup_key": key, "payload": payload} | _links(url)


def _links(url: str) -> dict[str, Any]:
    return {"links": [{"href": url, "text": "Open the dashboard"}]} if url else {}
