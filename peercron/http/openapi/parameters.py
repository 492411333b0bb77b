"""Schemas of path parameters, query parameters and headers. An `Operation` can override the schema of a parameter."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from peercron.api.field_types import DURATION
from peercron.api.field_types import INSTANT as AN_INSTANT
from peercron.api.parameters import OF_JOB as OF_JOB
from peercron.api.parameters import PATH as PATH
from peercron.api.parameters import text as text
from peercron.http.commit import IDEMPOTENCY_KEY_MAX

Schema = dict[str, Any]


def integer(description: str, *, low: int = 0, high: int = 10**15, default: int | None = None) -> Schema:
    """Return the schema of a whole number from `low` to `high`."""
    schema: Schema = {"type": "integer", "minimum": low, "maximum": high, "description": description}
    return schema if default is None else schema | {"default": default}


def choice(description: str, *of: str, default: str) -> Schema:
    return text(description, enum=list(of), default=default)


def flag(description: str) -> Schema:
    """Return the schema of a flag. It is off by default. A flag without a value, such as ?prune, is on."""
    return text(description, enum=["1", "0", "true", "false", ""], default="0")


INSTANT: Final = text("an RFC 3339 instant, or milliseconds since 1970", pattern=f"^([0-9]{{1,15}}|{AN_INSTANT})$")

QUERY: Final[Mapping[str, Schema]] = MappingProxyType(
    {
        "consistency": choice(
            "linearizable: includes every write acknowledged before the request, and needs a leader; stale: what the "
            "answering node knows, also without a leader",
            *("linearizable", "stale"),
            default="linearizable",
        ),
        "index": integer(
            "wait until the content has changed after this index: the Peercron-Index of an earlier response"
        ),
        "wait": text(
            "with index: how long to wait for a change, at most 10m", pattern=DURATION, default="30s", examples=["0s"]
        ),
        "namespace": text("only this namespace"),
        "owner": text("only jobs of this owner"),
        "tag": text("only jobs with this tag"),
        "job": text("only this job: its name in namespace default, or namespace/name"),
        "limit": integer("maximum number of rows", low=1, high=1_000, default=100),
        "after": text("the value of `next` in the previous page"),
        "offset": integer("number of rows to skip", default=0),
        "from": INSTANT,
        "to": INSTANT,
        "prune": flag("also delete jobs that have the file's `owner`, but are not in the file"),
        "force": flag("restore even if the cluster has data, such as jobs or keys; this data is replaced"),
    }
)
#: Schemas of request headers. `Operation.headers` refers to them by key. The key is also the name of the header, unless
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
            "an ETag: write only if the object still has this revision; *: write in any case",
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
        "X-Gitlab-Token": text("the webhook_secret itself, as GitLab sends it"),
        "Stripe-Signature": text("a signature as Stripe makes it", pattern="^t=[0-9]+,"),
        "webhook-signature": text("a signature as in Standard Webhooks, with webhook-id and webhook-timestamp"),
        "X-GitHub-Event": text("name of the event; X-Gitlab-Event, X-Gitea-Event and X-Event-Key work too"),
    }
)
#: Headers that every write accepts.
WRITE_HEADERS: Final = ("Idempotency-Key", "Idempotency-Since")
