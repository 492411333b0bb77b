"""The types of the JSON objects that the methods of a client return. The objects are ordinary dicts.

`GET /openapi.json` describes their fields. Instants are text like 2026-12-01T10:00:00.000Z.
"""

from __future__ import annotations

from typing import NotRequired, TypedDict

from peercron.api.cluster import Status as Status
from peercron.api.flows import FlowView as FlowView
from peercron.api.flows import StepView as StepView
from peercron.api.jobs import JobDefinition as JobDefinition
from peercron.api.jobs import JobView as JobView
from peercron.api.jobs import LedgerEntry as LedgerEntry
from peercron.api.members import MemberView as MemberView
from peercron.api.queues import QueueView as QueueView
from peercron.api.runs import AttemptView as AttemptView
from peercron.api.runs import PayloadView as PayloadView
from peercron.api.runs import RunView as RunView
from peercron.api.runs import ShardView as ShardView
from peercron.text.json_conversion import JsonValue as JsonValue


class EventView(TypedDict):
    """Something that happened in the cluster. Events of some kinds have further keys."""

    id: str | None
    at: str | None
    kind: str
    what: str
    name: str
    #: This key and the following ones are only in events of some kinds, like those of runs.
    run: NotRequired[str]
    node: NotRequired[str]
    attempt: NotRequired[int]
    token: NotRequired[int]
    reason: NotRequired[str]
    reason_code: NotRequired[str]
    flow: NotRequired[str]
    by: NotRequired[str]
