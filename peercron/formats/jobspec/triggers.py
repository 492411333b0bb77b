"""The trigger of a job: a time (`schedule`, `every`, `at`), a condition (`when`), a webhook, or an event (`on`)."""

from __future__ import annotations

from dataclasses import replace
from datetime import date, datetime, time, timedelta
from typing import Any, Final

from peercron.core import limits
from peercron.core.model.health_checks import (
    CHECK_FALL,
    CHECK_INTERVAL_MS,
    CHECK_RISE,
    CHECK_TIMEOUT_MS,
    TRIGGER_CHECK,
    Check,
    EndpointProbe,
    FileProbe,
    Probe,
    UrlProbe,
)
from peercron.core.model.task_kinds import EnvEntry
from peercron.core.model.triggers import (
    REPEATING,
    AtTrigger,
    ConditionTrigger,
    CronTrigger,
    EventTrigger,
    EveryTrigger,
    HookTrigger,
    ManualTrigger,
    ProbeTrigger,
    QueueTrigger,
    Trigger,
    timezone_of,
)
from peercron.core.schedule.slots import unknown_zone
from peercron.core.schedule.zones import offset_at, zone_in_any_case, zone_named
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.health_checks import probe_duration_ms, read_url_probe, render_url_probe
from peercron.formats.jobspec.inner_tables import OnTable
from peercron.formats.jobspec.problems import AddProblem, duration_ms, exactly_one_of
from peercron.formats.jobspec.schedules.dialect_hints import EVERY_MS_MAX, check_with_hints
from peercron.formats.jobspec.schedules.in_words import date_texts
from peercron.formats.jobspec.schema import JOB_KEYS, TRIGGER_KEYS, JobTable
from peercron.formats.jobspec.task_kinds import read_reference
from peercron.system.net.address import join_address, split_address
from peercron.units import INSTANT_FORM, format_duration, format_instant, instant_ms

#: Triggers that depend only on the time.
TIME_KEYS: Final = ("schedule", "every", "at")
#: Prefix of a `schedule` that is an interval, such as "@every 5m" in Go's cron.
EVERY_PREFIX: Final = "@every "
#: The keys for the first and the last date of a schedule.
DATE_KEYS: Final = ("not_before", "not_after")
#: Default interval at which a file is checked.
FILE_INTERVAL_MS: Final = 1_000
#: Default of `rise` and `fall` for a file. A file that appears must also have stopped changing.
FILE_STREAK: Final = 1
HOUR_MS: Final = 3_600_000
DAY_HOURS: Final = 24
#: 1 January and 1 July 2026, in seconds since 1970. In a zone with summer time, their UTC offsets differ.
_WINTER_AND_SUMMER: Final = (1_767_225_600, 1_782_864_000)
#: The keys of `on` that say what the job waits for.
_EVENT_SOURCES: Final = ("tcp", "http", "file", "event", "queue")
#: The values of `on.event` for a file. True: the job starts when the file exists. False: when it is missing.
#: Other brackets, as in "report [1].csv", are more likely a part of the name.
_WILDCARD = lazy_pattern(r"[*?]|\[[!^]?(?:\w-\w)+\]")
_FILE_EVENTS: Final = {"appears": True, "disappears": False}
#: The values of `on.becomes` for a TCP port or URL. True: the job starts when the probe succeeds. False: when it fails.
_PROBE_RESULTS: Final = {"good": True, "bad": False}


def read_trigger(table: JobTable, add_problem: AddProblem) -> Trigger:
    if table.every is None and table.schedule is not None and table.schedule.lower().startswith(EVERY_PREFIX):
        table.schedule, table.every = None, table.schedule
    if table.timezone:
        table.timezone = zone_in_any_case(table.timezone)
    given = [key for key in TRIGGER_KEYS if getattr(table, key) not in (None, False)]
    if len(given) > 1:
        add_problem(given[1], f"give only one of {', '.join(TRIGGER_KEYS)}; got {' and '.join(given)}")
    for key, belongs_to in (("anchor", "every"), ("dst", "schedule")):
        if getattr(table, key) is not None and given != [belongs_to]:
            add_problem(key, f"allowed only with {belongs_to} = …")
    for key in DATE_KEYS:
        if getattr(table, key) is not None and given not in (["schedule"], ["every"]):
            add_problem(key, "allowed only with schedule or every")
    if given != ["schedule"] and table.timezone and zone_named(table.timezone) is None:
        add_problem("timezone", unknown_zone(table.timezone))
    if table.webhook_secret is not None and not table.webhook:
        add_problem("webhook_secret", "allowed only with webhook = true")
    if len(given) == 1 and given[0] in TIME_KEYS:
        return _time_trigger(given[0], table, add_problem)
    if table.when is not None:
        return ConditionTrigger(table.when)
    if table.webhook:
        return HookTrigger(_webhook_secret(table, add_problem))
    return _on(table.on, table.namespace, add_problem) if table.on is not None else ManualTrigger()


def render_trigger(trigger: Trigger, *, has_calendar: bool = False) -> dict[str, Any]:
    """Return a trigger as keys of a job. Keys with their default value are left out."""
    dates = {key: text for key, text in zip(DATE_KEYS, date_texts(trigger), strict=True) if text}
    zone = {} if timezone_of(trigger) == "UTC" else {"timezone": timezone_of(trigger)}
    match trigger:
        case CronTrigger(_, _, gap, overlap):
            dst = {name: str(value) for name, value in (("gap", gap), ("overlap", overlap)) if value}
            return {"schedule": "; ".join(trigger.expressions)} | zone | ({"dst": dst} if dst else {}) | dates
        case EveryTrigger(every_ms, anchor_ms):
            # In these cases, an interval without an anchor would be read as another trigger.
            has_anchor = anchor_ms or not _same_in_zone(every_ms, trigger.timezone)
            has_anchor = has_anchor or bool(has_calendar and zone and _cron_expression(every_ms))
            anchor = {"anchor": format_instant(anchor_ms)} if has_anchor else {}
            return {"every": format_duration(every_ms)} | anchor | zone | dates
        case AtTrigger(at_ms):
            return {"at": format_instant(at_ms)} | zone
        case ConditionTrigger(condition):
            return {"when": condition}
        case HookTrigger(secret):
            reference = {"webhook_secret": {str(secret.source): secret.value}} if secret is not None else {}
            return {"webhook": True} | reference
        case EventTrigger(namespace, name):
            return {"on": {"event": f"{namespace}/{name}"}}
        case QueueTrigger(namespace, name):
            return {"on": {"queue": f"{namespace}/{name}"}}
        case ProbeTrigger(probe_check, well):
            return {"on": _render_probe_trigger(probe_check, well=well)}
        case ManualTrigger():
            return {}


# Functions for triggers that depend only on the time.


def _time_trigger(key: str, table: JobTable, add_problem: AddProblem) -> Trigger:
    trigger = _read_time(key, table, add_problem)
    if isinstance(trigger, REPEATING) and (table.not_before is not None or table.not_after is not None):
        first_ms, last_ms = (_date_ms(each, table, add_problem) for each in DATE_KEYS)
        trigger = replace(trigger, not_before_ms=first_ms, not_after_ms=last_ms)
    if problem := check_with_hints(trigger):
        # If the problem is in another key, its text starts with that key: "timezone: …".
        other, _, message = problem.partition(": ")
        add_problem(*((other, message) if other in JOB_KEYS else (key, problem)))
    return trigger


def _read_time(key: str, table: JobTable, add_problem: AddProblem) -> Trigger:
    if key == "schedule":
        gap, overlap = (table.dst.gap, table.dst.overlap) if table.dst else (None, None)
        texts = [" ".join(text.split()) for text in (table.schedule or "").split(";")]
        first, *more = dict.fromkeys(filter(None, texts)) or [""]
        return CronTrigger(first, table.timezone or "UTC", gap, overlap, tuple(more))
    if key == "at":
        return AtTrigger(_instant_ms("at", table, add_problem), table.timezone or "UTC")
    every_ms = duration_ms("every", table.every or "", add_problem, min_ms=limits.EVERY_MS_MIN, max_ms=EVERY_MS_MAX)
    zone = table.timezone
    if table.anchor is None and zone and not _same_in_zone(every_ms, zone):
        return _from_local_midnight(every_ms, zone)
    if table.anchor is None and (expression := _expression_for_calendar(every_ms, table)):
        return CronTrigger(expression, zone or "UTC")
    anchor_ms = _instant_ms("anchor", table, add_problem) if table.anchor else 0
    return EveryTrigger(every_ms, anchor_ms, timezone=zone or "UTC")


def _expression_for_calendar(every_ms: int, table: JobTable) -> str:
    """Return the interval as a cron expression if the job's calendar needs a time zone other than UTC.

    Below feature level 5, only a cron trigger has a time zone. Stored jobs have this form, and must stay unchanged.
    Returns "" if the job has no calendar, if its time zone is UTC or unknown, or if cron cannot express the interval.
    """
    has_calendar = table.calendar.include or table.calendar.exclude
    is_utc = table.timezone in (None, "", "UTC") or zone_named(table.timezone) is None
    return _cron_expression(every_ms) if has_calendar and not is_utc else ""


def _from_local_midnight(every_ms: int, timezone: str) -> Trigger:
    """Return a trigger whose slots are counted from midnight in the time zone.

    If the interval is 1, 2, 3, 4, 6, 8, 12 or 24 hours, the slots stay at their local times when the clocks change.
    """
    if every_ms % HOUR_MS == 0 and (expression := _cron_expression(every_ms)):
        return CronTrigger(expression, timezone)
    zone = zone_named(timezone)
    assert zone is not None, "for an unknown time zone, _same_in_zone returns True, so this function is not called"
    return EveryTrigger(every_ms, -offset_at(zone, _WINTER_AND_SUMMER[0]) * 1_000 % every_ms, timezone=timezone)


def _cron_expression(every_ms: int) -> str:
    """Return a cron expression that fires at midnight and then once per interval, or "" if cron cannot express it."""
    if every_ms == DAY_HOURS * HOUR_MS:
        return "0 0 * * *"
    for unit_ms, units, expression in (
        (HOUR_MS, DAY_HOURS, "0 */{} * * *"),
        (60_000, 60, "*/{} * * * *"),
        (1_000, 60, "*/{} * * * * *"),
    ):
        count, rest_ms = divmod(every_ms, unit_ms)
        if rest_ms == 0 and 0 < count < units and units % count == 0:
            return expression.format(count)
    return ""


def _same_in_zone(every_ms: int, timezone: str) -> bool:
    """Return whether slots counted from midnight UTC and slots counted from local midnight are the same all year."""
    zone = zone_named(timezone)
    offsets_ms = () if zone is None else (offset_at(zone, at) * 1_000 for at in _WINTER_AND_SUMMER)
    return not any(offset_ms % max(1, every_ms) for offset_ms in offsets_ms)


def _date_ms(key: str, table: JobTable, add_problem: AddProblem) -> int:
    """Return the first instant of `not_before`, or the last one of `not_after`. 0: the key is not given."""
    text: str | None = getattr(table, key)
    if text is None:
        return 0
    zone = zone_named(table.timezone or "UTC") or zone_named("UTC")
    try:
        if len(text := text.strip()) > len("2026-12-01"):
            instant = datetime.fromisoformat(text)
            at_ms = instant_ms(instant if instant.tzinfo else instant.replace(tzinfo=zone))
        else:
            is_last = key == "not_after"
            at_ms = instant_ms(datetime.combine(date.fromisoformat(text) + timedelta(is_last), time(), zone)) - is_last
    except (ValueError, OverflowError):
        at_ms = 0
    if not 0 < at_ms <= limits.SCHEDULE_DATE_MS_MAX:
        add_problem(
            key,
            f"must be a date like 2026-12-01 or {INSTANT_FORM}, from 1970 to 8999; got {text!r:.80}",
        )
        return 0
    return at_ms


def _instant_ms(key: str, table: JobTable, add_problem: AddProblem) -> int:
    instant: datetime = getattr(table, key)
    if instant.tzinfo is None and table.timezone:
        instant = instant.replace(tzinfo=zone_named(table.timezone))
    try:
        return instant_ms(instant)
    except ValueError as error:
        add_problem(key, str(error))
        return 0


# Functions for webhooks and events.


def _webhook_secret(table: JobTable, add_problem: AddProblem) -> EnvEntry | None:
    if table.webhook_secret is None:
        return None
    reference = read_reference("webhook_secret", table.webhook_secret, add_problem)
    return EnvEntry("webhook_secret", *reference) if reference is not None else None


def _on(table: OnTable, namespace: str, add_problem: AddProblem) -> Trigger:
    given = [key for key in _EVENT_SOURCES if getattr(table, key) is not None]
    if "file" in given and "event" in given:
        given.remove("event")  # with `file`, `event` is not a source: it says what happens to the file
    if len(given) != 1:
        add_problem("on", exactly_one_of(_EVENT_SOURCES, given))
        return ManualTrigger()
    source = given[0]
    if source in ("event", "queue"):
        return _named_trigger(table, source, namespace, add_problem)
    if source == "file" and table.becomes is not None:
        add_problem("on.becomes", 'allowed only with tcp and http; for a file, give event = "appears" or "disappears"')
    return ProbeTrigger(_probe_check(table, source, add_problem), _wanted_result(table, source, add_problem))


def _named_trigger(table: OnTable, source: str, namespace: str, add_problem: AddProblem) -> Trigger:
    """Read the trigger of an event or a queue. A name without a namespace belongs to the namespace of the job."""
    for key in ("becomes", "interval", "timeout", "rise", "fall"):
        if getattr(table, key) is not None:
            add_problem(f"on.{key}", f"not allowed with {source}")
    first, slash, second = str(getattr(table, source)).partition("/")
    namespace, name = (first, second) if slash else (namespace, first)
    return EventTrigger(namespace, name) if source == "event" else QueueTrigger(namespace, name)


def _wanted_result(table: OnTable, source: str, add_problem: AddProblem) -> bool:
    """Return whether the probe must succeed (True) or fail (False) to start the job."""
    if source == "file":
        key, results, value = "on.event", _FILE_EVENTS, table.event or "appears"
    else:
        key, results, value = "on.becomes", _PROBE_RESULTS, table.becomes or "bad"
    if value not in results:
        add_problem(key, f"must be {' or '.join(results)}; got {value!r}")
    return results.get(value, True)


def _probe_check(table: OnTable, source: str, add_problem: AddProblem) -> Check:
    interval_ms, rise, fall = _probe_defaults(is_file=source == "file")
    return Check(
        TRIGGER_CHECK,
        _probe(table, source, add_problem),
        interval_ms=probe_duration_ms("on.interval", table.interval, interval_ms, add_problem),
        timeout_ms=probe_duration_ms("on.timeout", table.timeout, CHECK_TIMEOUT_MS, add_problem),
        rise=rise if table.rise is None else table.rise,
        fall=fall if table.fall is None else table.fall,
    )


def _probe_defaults(*, is_file: bool) -> tuple[int, int, int]:
    """Return the defaults of a probe: the interval in ms, `rise` and `fall`."""
    return (FILE_INTERVAL_MS, FILE_STREAK, FILE_STREAK) if is_file else (CHECK_INTERVAL_MS, CHECK_RISE, CHECK_FALL)


def _probe(table: OnTable, source: str, add_problem: AddProblem) -> Probe:
    if source == "file":
        if found := _WILDCARD.search(table.file or ""):
            advice = "name one file, or give the job a `schedule` and let its command look for files"
            add_problem("on.file", f"must be one path, without a wildcard like {found[0]}; {advice}")
        return FileProbe(table.file or "")
    if table.http is not None:
        return read_url_probe(table.http, "on.http", add_problem)
    try:
        return EndpointProbe(*split_address(table.tcp or ""))
    except ValueError as error:
        add_problem("on.tcp", str(error))
        return FileProbe("/")  # a placeholder, so that the rest of the job can be checked


def _render_probe_trigger(probe_check: Check, *, well: bool) -> dict[str, Any]:
    probe, table = probe_check.probe, dict[str, Any]()
    if isinstance(probe, FileProbe):
        table = {"file": probe.path} | ({} if well else {"event": "disappears"})
    elif isinstance(probe, UrlProbe):
        table["http"] = render_url_probe(probe)
    elif isinstance(probe, EndpointProbe):
        table["tcp"] = join_address(probe.host, probe.port)
    if not isinstance(probe, FileProbe) and well:
        table["becomes"] = "good"
    interval_ms, rise, fall = _probe_defaults(is_file=isinstance(probe, FileProbe))
    if probe_check.interval_ms != interval_ms:
        table["interval"] = format_duration(probe_check.interval_ms)
    if probe_check.timeout_ms != CHECK_TIMEOUT_MS:
        table["timeout"] = format_duration(probe_check.timeout_ms)
    streaks = (("rise", probe_check.rise, rise), ("fall", probe_check.fall, fall))
    return table | {key: value for key, value, default in streaks if value != default}
