"""Other spellings of keys and values that people type.

A value is accepted in any unambiguous form: `timeout = 900`, `retry = 3`, `nodes = "a"`. An unknown key is refused, and
the message names the key that was probably meant. The schema calls `respelled` only for values that it cannot read
otherwise, so reading an ordinary file takes no extra time.
"""

from __future__ import annotations

import re
from datetime import date, datetime
from enum import StrEnum
from functools import cache
from typing import Any, get_args, get_origin

from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.keys import PLAIN, Key, split_annotation

#: Key of jobs.toml -> what other products call it.
_SYNONYMS = {
    "timezone": ("tz", "time_zone", "zone", "cron_tz"),
    "schedule": ("cron", "crontab", "cron_expression", "expression", "cronspec", "spec"),
    "every": ("interval", "period", "repeat"),
    "at": ("date", "datetime", "run_at", "run_date", "when_at", "time"),
    "shell = \"…\" or command = [\"…\"]": ("cmd", "script", "run", "exec", "program", "entrypoint", "args", "task"),
    "paused": ("disabled", "disable", "suspend", "suspended", "inactive"),
    "paused, which means the opposite": ("enabled", "enable", "active"),
    "after": ("depends_on", "dependencies", "depends", "needs", "requires", "upstream"),
    "cwd": ("workdir", "working_dir", "working_directory", "workingdirectory", "dir", "directory", "chdir"),
    "env": ("environment", "environments", "vars", "variables", "envs"),
    "timeout": ("max_runtime", "time_limit", "timelimit", "runtimemaxsec", "active_deadline_seconds", "max_duration"),
    "retry = {max = 3}": ("retries", "max_retries", "retry_count", "attempts", "max_attempts", "restart"),
    "workers": ("worker", "worker_group", "worker_groups", "agents"),
    "nodes": ("node", "host", "hosts", "server", "servers", "run_on"),
    "name": ("id", "job", "title", "job_name"),
    "overlap": ("concurrency_policy", "concurrencypolicy", "allow_overlap", "coalesce", "max_instances"),
    "misfire = {window = \"1h\"}": ("misfire_grace_time", "starting_deadline_seconds", "startingdeadlineseconds"),
    "user": ("username", "run_as", "runas", "uid"),
    "http = {url = \"…\"}": ("url", "webhook_url", "endpoint_url"),
    "jitter": ("random_delay", "randomizeddelaysec", "splay"),
    "params": ("parameters", "arguments", "inputs"),
    "not_before": ("start_date", "start", "starts", "first_date", "from", "valid_from", "start_at", "start_time"),
    "not_after": ("end_date", "end", "ends", "last_date", "until", "valid_until", "end_at", "end_time", "expires"),
    "exit_codes = {success = [24]}": ("success_codes", "success_exit_codes", "success_exit_status", "ok_codes"),
    "priority": ("priority_weight", "prio"),
    "for_each": ("foreach", "expand", "with_items", "with_param", "fan_out"),
    "lock_per": ("lock_key", "lock_by", "concurrency_key"),
    "pool, and give that pool a rate": ("rate", "rate_limit", "throttle"),
    "tags": ("labels", "label", "tag"),
    "description": ("comment", "notes", "summary", "desc"),
}  # fmt: skip
_RIGHT_KEYS = {other: key for key, others in _SYNONYMS.items() for other in others}

_UNITS = {
    "ms": ("milliseconds", "millisecond", "millis", "msec"),
    "s": ("seconds", "second", "secs", "sec"),
    "m": ("minutes", "minute", "mins", "min"),
    "h": ("hours", "hour", "hrs", "hr"),
    "d": ("days", "day"),
    "w": ("weeks", "week", "wks"),
}
_SHORT_UNITS = {word: unit for unit, words in _UNITS.items() for word in (*words, unit)}
_PART = lazy_pattern(r"(\d+(?:\.\d+)?)\s*([a-z]+)(?:\s*(?:,|and)?\s*)")
#: Matches texts like 15M. They are refused, because M may mean months or minutes.
_MONTHS = lazy_pattern(r"\dM\b")
_ISO_DURATION = lazy_pattern(r"P(?:(\d+)W)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)S)?)?")


def right_key(key: str) -> str:
    """Return what to write in jobs.toml instead of another product's key, or "" if no equivalent is known."""
    return _RIGHT_KEYS.get(re.sub(r"(?<=[a-z])(?=[A-Z])", "_", key).replace("-", "_").lower(), "")


def plain_duration(text: str) -> str:
    """Return a duration with short units: "5 minutes" is "5m". A text in another form stays as it is.

    >>> plain_duration("1 hour and 30 min"), plain_duration("PT15M"), plain_duration("@every 5m")
    ('1h30m', '15m', '5m')
    """
    if iso := _ISO_DURATION.fullmatch(text.strip()):
        return "".join(f"{number}{unit}" for number, unit in zip(iso.groups(), "wdhms", strict=True) if number) or text
    word = text.strip().lower().removeprefix("@every").removeprefix("every").strip()
    word = f"1 {word}" if word in _SHORT_UNITS else word
    parts, at = [], 0
    while (part := _PART.match(word, at)) and part[2] in _SHORT_UNITS:
        parts.append((part[1], _SHORT_UNITS[part[2]]))
        at = part.end()
    found = bool(parts) and at == len(word) and not _MONTHS.search(text)
    return "".join(number + unit for number, unit in parts) if found else text


def respelled(key: str, value: Any, annotation: Any, declared: Key = PLAIN) -> Any:
    """Convert a value to the type that its key requires, if the meaning is unambiguous. Otherwise return the value."""
    options = get_args(annotation) if get_origin(annotation) is not tuple else (annotation,)
    options = tuple(option for option in options if option is not type(None)) or (annotation,)
    table = next((option for option in options if hasattr(option, "__struct_fields__")), None)
    items = next((get_args(option)[0] for option in options if get_origin(option) is tuple), None)
    if isinstance(value, dict) and table is not None:
        types = dict(zip(table.__struct_encode_fields__, _types(table), strict=True))
        return {name: respelled(name, each, *types[name]) if name in types else each for name, each in value.items()}
    if key == "schedule" and isinstance(value, list | tuple) and all(isinstance(each, str) for each in value):
        return "; ".join(value)
    if key in ("not_before", "not_after") and isinstance(value, date):
        return value.isoformat()
    if isinstance(value, list) and items is not None:
        return [respelled(key, each, items) for each in value]
    if table is not None and declared.main_key and isinstance(value, str | int | list) and not isinstance(value, bool):
        return respelled(key, {declared.main_key: value}, annotation)
    if int in options and isinstance(value, float) and value.is_integer():
        return int(value)
    if declared.duration and isinstance(value, int | float) and not isinstance(value, bool):
        return f"{value}s"
    return _respelled_text(key, value, options, items) if isinstance(value, str) else value


@cache
def _types(table: Any) -> list[tuple[Any, Key]]:
    import msgspec

    return [split_annotation(field.type) for field in msgspec.structs.fields(table)]


def _respelled_text(key: str, text: str, options: tuple[Any, ...], items: Any) -> Any:
    """Convert a text to the type that the key accepts: a number, a boolean, an enum value, a time or a list of names.

    Returns the text unchanged if it cannot be converted.
    """
    if int in options and re.fullmatch(r"-?[0-9]{1,15}", text):
        return int(text)
    if bool in options and text.lower() in ("true", "false"):
        return text.lower() == "true"
    for option in options:
        if isinstance(option, type) and issubclass(option, StrEnum):
            word = text.strip().lower().replace("-", "_").replace(" ", "_")
            return word if word in list(option) else text
        if option is datetime and len(text.strip()) > len("2026-12-01"):
            try:
                return datetime.fromisoformat(text.strip())
            except ValueError:
                return text
    names = [text] if key == "command" else [name.strip() for name in text.split(",")]
    return names if items is str and not any(re.search(r"\s", name) for name in names) else text
