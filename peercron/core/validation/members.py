"""Validation of what a member or a worker says about itself."""

from __future__ import annotations

from peercron.core.limits import (
    ADDRESS_LENGTH_MAX,
    LOST_AFTER_MS_MAX,
    NAME_LENGTH_MAX,
    NODE_RUNS_MAX_MAX,
    NODE_RUNS_MAX_MIN,
    TAGS_MAX,
    WORKER_LEASE_MS_MAX,
)
from peercron.core.model.members import MemberInfo
from peercron.core.names import is_valid_name
from peercron.core.reasons import coded


def flaw_of_info(info: MemberInfo, session: int) -> str:
    """Return the first problem with a member's description of itself, or an empty text."""
    if session < 1:
        return coded("session_not_positive", session)
    if not 0 < len(info.id) <= ADDRESS_LENGTH_MAX:
        return coded("member_id_length", ADDRESS_LENGTH_MAX)
    if not is_valid_name(info.name):
        return coded("invalid_member_name", info.name, NAME_LENGTH_MAX)
    if info.level < 1:
        return coded("level_not_positive", info.level)
    if max(map(len, (info.address, info.http, info.dc, info.version, info.incarnation))) > ADDRESS_LENGTH_MAX:
        return coded("member_info_length", ADDRESS_LENGTH_MAX)
    if max(len(info.place), len(info.machine), len(info.account)) > ADDRESS_LENGTH_MAX:
        return coded("member_host_length", ADDRESS_LENGTH_MAX)
    if len(info.tags) > TAGS_MAX or any(len(key) + len(value) > NAME_LENGTH_MAX for key, value in info.tags):
        return coded("tags_limit", TAGS_MAX, NAME_LENGTH_MAX)
    if not NODE_RUNS_MAX_MIN <= info.runs_max <= NODE_RUNS_MAX_MAX:
        return coded("runs_max_range", NODE_RUNS_MAX_MIN, NODE_RUNS_MAX_MAX, info.runs_max)
    if (info.lost_after_max_ms or 0) < 0:
        return coded("ms_range", "lost_after_max", 0, LOST_AFTER_MS_MAX)
    if not 0 <= info.lease_ms <= WORKER_LEASE_MS_MAX:
        return coded("ms_range", "lease", 0, WORKER_LEASE_MS_MAX)
    return ""
