"""The types of the JSON objects that the methods of a client return. The objects are ordinary dicts.

`GET /openapi.json` describes their fields. Instants are text like 2026-12-01T10:00:00.000Z.
"""

from __future__ import annotations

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
from peercron.api.streams import EventView as EventView
from peercron.text.json_conversion import JsonValue as JsonValue
