"""The options of tasks in Celery, huey, RQ, APScheduler and Airflow, each with what to write here instead."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from typing import Final

_POOL: Final = 'write pool=peercron.Pool("api", 10, rate="{0}"), which holds for the whole cluster'
_SOFT_LIMIT: Final = (
    'write timeout="{0}", and clean up in `finally` instead of `except SoftTimeLimitExceeded`; kill_grace is the'
    " time for that"
)
_RATES: Final = ("rate_limit", "rate")
#: Advice -> the options that it is for.
_OPTIONS: Final = {
    'write retry={"max": 3}': ("max_retries", "retries", "retry_kwargs", "max_attempts"),
    'write retry={"max": 3, "base": "3m", "backoff": "fixed"}': ("default_retry_delay", "retry_delay"),
    'write retry={"max": 3, "base": "1s", "backoff": "exponential"}': ("retry_backoff",),
    'write retry={"max": 3, "cap": "10m"}': ("retry_backoff_max",),
    'write retry={"max": 3, "jitter": False}': ("retry_jitter",),
    'each exception is retried, as often as retry={"max": 3} says': ("autoretry_for",),
    "catch these exceptions, and raise peercron.DoNotRetry": ("dont_autoretry_for",),
    "each exception fails the run; catch those that you expect": ("throws",),
    'write timeout="10m"': ("time_limit", "job_timeout"),
    _SOFT_LIMIT.format("10m"): ("soft_time_limit",),
    "give the function a parameter ctx, and no self or task": ("bind", "context", "takes_context"),
    'a call runs again if its process is lost, unless guarantee="at_most_once"': (
        "acks_late", "reject_on_worker_lost", "retry_on_worker_lost",
    ),
    "retry decides whether a failed call runs again": (
        "acks_on_failure_or_timeout", "acks_on_failure", "acks_on_timeout",
    ),
    'write keep_result="0s" to keep no result': ("ignore_result", "store_errors_even_if_ignored"),
    'write keep_result="1d"': ("result_expires", "result_ttl", "failure_ttl"),
    'calls do not expire; for slots, write misfire={"window": "10m"}': ("expires", "ttl"),
    'write misfire={"window": "10m"}': ("misfire_grace_time", "coalesce"),
    _POOL.format("14/s"): _RATES,
    'write priority=5, with pool="NAME"': ("priority_weight",),
    'give it to each call: using(group="customer-17").enqueue(…)': ("group",),
    'write concurrency={"per_job": 2}': ("max_instances",),
    "give it to each call: using(priority=5).enqueue(…)": ("at_front",),
    'give it to each call: using(delay="5m").enqueue(…)': ("countdown", "delay"),
    "give it to each call: using(at=time).enqueue(…)": ("eta",),
    'give it to each call: using(key="order-17").enqueue(…)': ("key", "task_id", "job_id"),
    "each function has a queue of its own; nodes or workers says where it runs": (
        "routing_key", "exchange", "queue_name", "queue_class",
    ),
    "arguments and results are JSON, and come back as their annotated types": (
        "serializer", "compression", "typing", "pydantic", "pydantic_strict", "pydantic_context",
        "pydantic_dump_kwargs",
    ),
    "the cluster stores each call, its status and its result": (
        "backend", "connection", "track_started", "send_events", "trail", "store_eager_result", "delivery_mode",
        "resultrepr_maxsize", "meta",
    ),
    "put common code into a hook of around_run, or a decorator below this one": ("base", "Request", "Strategy"),
    "jobs=[…] or --import says which jobs exist": ("shared", "lazy", "autoregister"),
    'write notify=["ops"] to hear of failures, and handle the rest in the function': (
        "on_failure", "on_success", "on_retry", "on_stopped", "after_return", "before_start", "link_error",
    ),
    'write after=["other-job"]': ("depends_on", "link"),
    'write name="…"': ("shadow",),
    'write params={"day": "monday"}': ("kwargs",),
    'use @cron("0 2 * * *") or @every("30s")': ("run_every", "validate_datetime", "crontab", "cron"),
}  # fmt: skip
#: Option -> advice.
ADVICE: Final = {option: advice for advice, options in _OPTIONS.items() for option in options}
#: The options that the task classes of these libraries have as attributes. The other names are too common to refuse.
OF_TASK_CLASSES: Final = frozenset({
    "max_retries", "retries", "retry_kwargs", "default_retry_delay", "retry_delay", "retry_backoff",
    "retry_backoff_max", "retry_jitter", "autoretry_for", "dont_autoretry_for", "time_limit", "soft_time_limit",
    "rate_limit", "acks_late", "reject_on_worker_lost", "ignore_result", "run_every", "cron", "crontab",
})  # fmt: skip
#: Option -> advice that keeps its value, if that is a whole number.
_WITH_NUMBER: Final = {
    **dict.fromkeys(("max_retries", "retries"), 'write retry={{"max": {0}}}'),
    **dict.fromkeys(("default_retry_delay", "retry_delay"), 'add "base": "{0}s", "backoff": "fixed" to retry={{…}}'),
    "retry_backoff_max": 'add "cap": "{0}s" to retry={{…}}',
    **dict.fromkeys(("time_limit", "job_timeout"), 'write timeout="{0}s"'),
    "soft_time_limit": _SOFT_LIMIT.format("{0}s"),
    **dict.fromkeys(("result_expires", "result_ttl", "failure_ttl"), 'write keep_result="{0}s"'),
    "priority_weight": 'write priority={0}, with pool="NAME"',
    "max_instances": 'write concurrency={{"per_job": {0}}}',
}


def advice_for(option: str, given: Mapping[str, object]) -> str:
    """Return what to write instead of another library's option, or "" if it is none. `given` are all options.

    >>> advice_for("retries", {"retries": 0}), advice_for("time_limit", {"time_limit": 90})
    ('write retry={"max": 0}', 'write timeout="90s"')
    """
    value, soft = given.get(option), given.get("soft_time_limit")
    if option == "time_limit" and type(soft) is int and type(value) is int:
        return f'write kill_grace="{max(0, value - soft)}s", the time from soft_time_limit to it'
    if type(value) is int and value >= 0 and option in _WITH_NUMBER:
        return _WITH_NUMBER[option].format(value)
    if option in _RATES and isinstance(value, str | int | float) and (rate := _as_rate(str(value))):
        return _POOL.format(rate)
    return ADVICE.get(option, "")


def _as_rate(text: str) -> str:
    """Return a rate of Celery with whole numbers, or "" if the text is none. A bare number counts per second."""
    if not (found := re.fullmatch(r"(\d{1,9})(?:\.(\d{1,3}))?(?:/([1-9]\d{0,8})?(ms|[smhd]))?", text)):
        return ""
    whole, decimals, periods, unit = found.groups("")
    count, scale = int(whole + decimals), 10 ** len(decimals)
    common = math.gcd(count, scale)
    length = int(periods or 1) * scale // common
    return f"{count // common}/{length if length > 1 else ''}{unit or 's'}" if count else ""
