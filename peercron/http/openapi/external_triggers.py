"""External triggers: webhooks and events that start jobs."""

from __future__ import annotations

from typing import Final, Literal

from peercron.api.field_types import Count, JsonObject, Key
from peercron.http.openapi.jobs import RunBody
from peercron.http.openapi.operation import JSON, Content, Operation, optional
from peercron.http.openapi.parameters import OF_JOB
from peercron.http.openapi.runs import ASKED

HOOK_FIELDS: Final = {"type": "object", "description": "the keys become the params of the run"}


class Emitted(JsonObject):
    """An event that was emitted, and how many jobs waited for it."""

    event: Key
    jobs: Count


class Pong(JsonObject):
    """The response to a webhook call whose event is `ping`. Such a call starts no run."""

    event: Literal["ping"]


OPERATIONS: Final = {
    "POST /v1/hooks/{name}": Operation(
        "callHook",
        {200: Pong, 202: ASKED},
        body=Content(kinds={JSON: HOOK_FIELDS, "application/x-www-form-urlencoded": HOOK_FIELDS}, required=False),
        parameters={"name": OF_JOB},
        headers=("X-Hub-Signature-256", "X-Gitlab-Token", "Stripe-Signature", "webhook-signature", "X-GitHub-Event"),
        extra_errors=frozenset({401}),
    ),
    "POST /v1/events/{name}": Operation(
        "emitEvent",
        {202: Emitted},
        body=optional(RunBody),
        parameters={"name": OF_JOB | {"description": "name of an event in namespace default, or namespace%2Fname"}},
    ),
}
