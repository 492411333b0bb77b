"""Validation of calendars, pools and channels, as far as it needs no state. Each function returns a reason or ""."""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core import rules
from peercron.core.limits import (
    CALENDAR_RULES_MAX,
    CHANNEL_TARGET_LENGTH_MAX,
    NAME_LENGTH_MAX,
    POOL_SIZE_MAX,
    RATE_COUNT_MAX,
    RATE_PERIOD_MS_MAX,
)
from peercron.core.model.namespaces import Namespace
from peercron.core.model.pools import Rate
from peercron.core.model.resources import DeclaredCalendar, DeclaredChannel, DeclaredPool, Resource
from peercron.core.model.secrets import is_stored
from peercron.core.names import is_valid_name
from peercron.core.portable_text import is_printable
from peercron.core.reasons import coded
from peercron.core.schedule.calendars import flaw_of_rule
from peercron.core.schedule.quiet_hours import minute_of_day, quiet_minutes
from peercron.core.validation.namespaces import flaw_of_namespace
from peercron.core.validation.task_kinds import flaw_of_reference


def flaw_of_resource(resource: Resource, level: int = rules.NEWEST) -> str:
    """Return the first problem of a resource. Its sentence begins with the key in jobs.toml."""
    if not is_valid_name(resource.name):
        return coded("invalid_resource_name", resource.name[: NAME_LENGTH_MAX + 1])
    if isinstance(resource, DeclaredCalendar):
        return flaw_of_rules(resource.rules, level)
    if isinstance(resource, DeclaredPool):
        return flaw_of_size(resource.size) or flaw_of_rate(resource.rate)
    if isinstance(resource, Namespace):
        return flaw_of_namespace(resource)
    return flaw_of_address(resource, level) or flaw_of_delivery(resource, level)


def flaw_of_rules(days: Sequence[str], level: int) -> str:
    if not 0 < len(days) <= CALENDAR_RULES_MAX:
        return coded("calendar_rules", CALENDAR_RULES_MAX)
    problem = next(filter(None, (flaw_of_rule(rule, level) for rule in days)), "")
    return coded("labelled", "days", problem) if problem else ""


def flaw_of_size(size: int) -> str:
    return "" if 0 <= size <= POOL_SIZE_MAX else coded("pool_size_range", POOL_SIZE_MAX)


def flaw_of_rate(rate: Rate | None) -> str:
    if rate is None or (1 <= rate.count <= RATE_COUNT_MAX and 1 <= rate.period_ms <= RATE_PERIOD_MS_MAX):
        return ""
    return coded("rate_range", RATE_COUNT_MAX)


def flaw_of_address(channel: DeclaredChannel, level: int) -> str:
    """Check the keys `target` and `file`, and the length of `timezone`."""
    if not (channel.target or channel.file):
        return coded("channel_without_target")
    if max(len(channel.target), len(channel.file)) > CHANNEL_TARGET_LENGTH_MAX:
        return coded("chars_max", "target", CHANNEL_TARGET_LENGTH_MAX)
    if len(channel.timezone) > NAME_LENGTH_MAX:
        return coded("chars_max", "timezone", NAME_LENGTH_MAX)
    return coded("invalid_secret_file") if not is_printable(channel.file, level) or "://" in channel.file else ""


def flaw_of_delivery(channel: DeclaredChannel, level: int) -> str:
    """Check the keys `digest`, `quiet` and `token`."""
    if channel.digest and minute_of_day(channel.digest) is None:
        return coded("invalid_time_of_day", "digest", "07:00")
    if channel.quiet and quiet_minutes(channel.quiet) is None:
        return coded("invalid_time_of_day", "quiet", "22:00-07:00")
    if is_stored(channel.token):
        return coded("secret_of_channel")
    return flaw_of_reference("token", channel.token, level)
