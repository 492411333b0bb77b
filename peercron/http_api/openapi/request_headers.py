"""Schemas of the request headers."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from peercron.formats.api.parameters import text
from peercron.formats.api.queues import CALL_HEADERS, CALLEE, UNIX_MS
from peercron.http_api.requests.idempotency import IDEMPOTENCY_KEY_MAX

Schema = dict[str, Any]


#: Schemas of request headers. `Endpoint.headers` refers to them by key. The key is also the name of the header, unless
#: the schema has a `name`.
HEADERS: Final[Mapping[str, Schema]] = MappingProxyType(
    {
        "Idempotency-Key": text(
            "a unique key: if the same request is sent again with this key, to any node, it is not carried out again",
            minLength=1,
            maxLength=IDEMPOTENCY_KEY_MAX,
        ),
        "Idempotency-Since": text(
            "for a retry: the Peercron-Index of the last response that the client got before its first try",
            pattern="^[0-9]{1,18}$",
        ),
        "If-Match": text(
            "an ETag: write only if the object still has this revision; *: write only if it exists",
            pattern=r'^(\*|(W/)?"[0-9]{1,18}"|[0-9]{1,18})?$',
            examples=["*"],
        ),
        "If-None-Match": text("*: write only if the object does not exist yet", enum=["*", ""]),
        "Known-ETag": text("an ETag: the response is 304 if the content has not changed", name="If-None-Match"),
        "Last-Event-ID": text(
            "continue after the event with this id; ids are the same on all nodes",
            pattern=r"^([0-9]{1,18}(\.[0-9]{1,9})?)?$",
        ),
        "Last-Change": text("continue after the change with this id", name="Last-Event-ID", pattern="^([0-9]{1,18})?$"),
        "X-Hub-Signature-256": text(
            "`sha256=` followed by the hexadecimal HMAC of the body, as GitHub and Gitea send it; a job with a "
            "webhook_secret needs this header or another one that proves the sender, such as X-Gitlab-Token",
            pattern="^sha256=[0-9a-f]{64}$",
        ),
        "Peercron-Call": text("any value: the item gets a 16-digit id that a cluster founded anew does not repeat"),
        "Peercron-Call-Headers": text(
            "Base64 of a JSON object of texts, which a Python job finds in `ctx.headers`", pattern=CALL_HEADERS
        ),
        "Peercron-Callee": text("module:name of the only function that may get the item, URL-encoded", pattern=CALLEE),
        "Peercron-One-Run": text("any value: the item is not delivered again after a run for it has failed"),
        "Peercron-At": text("instead of delay: the Unix time in ms from which the item is ready", pattern=UNIX_MS),
        "X-Gitlab-Token": text("the webhook_secret itself, as GitLab sends it"),
        "Stripe-Signature": text("a signature as Stripe makes it", pattern="^t=[0-9]+,"),
        "webhook-signature": text("a signature as in Standard Webhooks, with webhook-id and webhook-timestamp"),
        "X-GitHub-Event": text("name of the event; X-Gitlab-Event, X-Gitea-Event and X-Event-Key work too"),
    }
)
#: Headers that every write accepts.
WRITE_HEADERS: Final = ("Idempotency-Key", "Idempotency-Since")
