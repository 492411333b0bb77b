"""The types of the JSON objects that the methods of a client return. The objects are ordinary dicts.

`GET /openapi.json` describes their fields. Instants are text like 2026-12-01T10:00:00.000Z.
"""

from __future__ import annotations

from peercron.formats.api.backfills import BackfillView as BackfillView
from peercron.formats.api.cluster import Status as Status
from peercron.formats.api.flows import FlowView as FlowView
from peercron.formats.api.flows import StepView as StepView
from peercron.formats.api.jobs import Backfilled as Backfilled
from peercron.formats.api.jobs import JobDefinition as JobDefinition
from peercron.formats.api.jobs import JobView as JobView
from peercron.formats.api.jobs import LedgerEntry as LedgerEntry
from peercron.formats.api.members import MemberView as MemberView
from peercron.formats.api.queues import QueueView as QueueView
from peercron.formats.api.runs import AttemptView as AttemptView
from peercron.formats.api.runs import PayloadView as PayloadView
from peercron.formats.api.runs import RunView as RunView
from peercron.formats.api.runs import ShardView as ShardView
from peercron.formats.api.streams import EventView as EventView
from peercron.system.serialization.json_conversion import JsonValue as JsonValue
