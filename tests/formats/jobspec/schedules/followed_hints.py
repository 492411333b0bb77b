"""Does what a user does with the hint in a refusal: pastes it into the job."""

from __future__ import annotations

import re
import tomllib
from datetime import UTC, datetime
from itertools import islice

from peercron.core.model.triggers import CronTrigger
from peercron.core.schedule.slots import slots_after
from peercron.formats.jobspec.parse import read_job
from peercron.formats.jobspec.schedules.dialect_hints import check_with_hints

START = datetime(2026, 1, 1, tzinfo=UTC)


def refusal(schedule: str, zone: str = "UTC") -> str:
    found = check_with_hints(CronTrigger(schedule, zone))
    assert found is not None, schedule
    return found


def times_of_hint(schedule: str, count: int, zone: str = "UTC") -> list[datetime] | None:
    """Return the first times after START of the job that the hint describes, or None if it has nothing to paste."""
    found = re.search(r"; write ('[^']*'|every = |at = ).*", refusal(schedule, zone))
    if found is None:
        return None
    lines = [f"schedule = {found[1]}"] if found[1].startswith("'") else []
    lines += re.findall(r'\w+ = (?:"[^"]*"|[0-9][-+:0-9TZ]*[0-9Z])', found[0])
    keys = ({} if zone == "UTC" else {"timezone": zone}) | tomllib.loads("\n".join(lines))
    trigger = read_job({"name": "job", "shell": "true", **keys}).definition.trigger
    slots = islice(slots_after(trigger, int(START.timestamp()) * 1_000, "uid"), count)
    return [datetime.fromtimestamp(slot_ms // 1_000, UTC) for slot_ms in slots]
