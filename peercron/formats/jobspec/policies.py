"""Retries, dependencies, concurrency and other policies: when a job may start, and what follows a failure."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any, Final
from unicodedata import normalize

from peercron.core import limits
from peercron.core.model.alerts import PingSignal
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import (
    Backoff,
    Concurrency,
    ExitCodes,
    Expect,
    FlowPolicy,
    ForEach,
    Keep,
    Misfire,
    Mode,
    Notify,
    Retry,
)
from peercron.formats.jobspec.built_in_defaults import DEFAULTS
from peercron.formats.jobspec.inner_tables import ExitCodesTable, KeepTable
from peercron.formats.jobspec.params import read_job_params, render_params
from peercron.formats.jobspec.problems import AddProblem, duration_ms
from peercron.formats.jobspec.references import parse_reference, render_reference
from peercron.formats.jobspec.schema import JobTable
from peercron.formats.jobspec.triggers import TIME_KEYS
from peercron.units import format_duration, format_size, parse_size

EXPECTATIONS: Final = ("start", "end", "success")
_DAY_MS: Final = 86_400_000
#: From a first pause of at most this length, the pauses can double twice below the usual cap.
_SHORT_BASE_MS_MAX: Final = 60_000

_EXIT_CODE_KEYS: Final = ("success", "retry", "no_retry")


def read_policies(table: JobTable, add_problem: AddProblem) -> dict[str, Any]:
    """Return the fields of the definition that describe policies."""
    if table.require is not None and not table.after:
        add_problem("require", "allowed only with after = …")
    return {
        "misfire": _misfire(table, add_problem),
        "retry": _retry(table, add_problem),
        "jitter_ms": _jitter_ms(table, add_problem),
        "after": tuple(_job_key(table, name) for name in table.after),
        "for_each": _for_each(table),
        "require": table.require or DEFAULTS.require,
        "flow": FlowPolicy(table.flow.overlap, duration_ms("flow.within", table.flow.within, add_problem)),
        "notify": Notify(
            table.notify.to or (),
            table.notify.after,
            duration_ms("notify.remind", table.notify.remind, add_problem),
            is_quiet=table.notify.to == (),
        ),
        "expect": Expect(
            **{
                f"{key}_ms": duration_ms(
                    f"expect.{key}", getattr(table.expect, key), add_problem, max_ms=limits.EXPECT_MS_MAX
                )
                for key in EXPECTATIONS
            }
        ),
        **_ping(table, add_problem),
        "keep": _keep(table.keep, add_problem),
        "mailto": table.mailto or "",
        "mailfrom": table.mailfrom or "",
        "concurrency": Concurrency(table.concurrency.per_node or int(bool(table.queue)), table.concurrency.per_job),
        "pool": table.pool or "",
        "priority": table.priority,
        "lock": _lock(table.lock or "", add_problem),
        "lock_per": table.lock_per or "",
        "queue": _queue(table),
        "include": table.calendar.include,
        "exclude": table.calendar.exclude,
        "move": table.calendar.move,
        "exit_codes": _with_final_failures(table, read_exit_codes(table.exit_codes, add_problem), add_problem),
        **read_job_params(table, add_problem),
    }


def render_policies(definition: Definition) -> dict[str, Any]:
    """Return the keys of jobs.toml that describe policies. Keys with their default value are left out."""
    table: dict[str, Any] = {}
    if misfire := _render_misfire(definition.misfire):
        table["misfire"] = misfire
    if definition.after:
        table["after"] = [key.removeprefix(f"{definition.namespace}/") for key in definition.after]
    if (each := definition.for_each) is not None:
        step = each.step.removeprefix(f"{definition.namespace}/")
        table["for_each"] = {"step": step, "result": each.result, "param": each.param}
    if definition.require is not DEFAULTS.require:
        table["require"] = definition.require.value
    if flow := _render_flow(definition.flow):
        table["flow"] = flow
    if notify := _render_notify(definition.notify):
        table["notify"] = notify
    if expect := {key: ms for key in EXPECTATIONS if (ms := getattr(definition.expect, f"{key}_ms"))}:
        table["expect"] = {key: format_duration(ms) for key, ms in expect.items()}
    table |= {key: text for key in ("ping", "mailto", "mailfrom") if (text := getattr(definition, key))}
    table |= {"ping": render_reference(definition.ping_reference)} if definition.ping_reference else {}
    table |= {"ping_also": list(map(str, definition.ping_also))} if definition.ping_also else {}
    if keep := _render_keep(definition.keep):
        table["keep"] = keep
    maxima = {key: most for key in ("per_node", "per_job") if (most := getattr(definition.concurrency, key))}
    table |= {"concurrency": maxima} if maxima else {}
    table |= _render_calendars(definition) | render_exit_codes(definition.exit_codes)
    table |= {key: value for key in ("pool", "priority", "lock", "lock_per") if (value := getattr(definition, key))}
    if definition.queue:
        table["queue"] = definition.queue.removeprefix(f"{definition.namespace}/")
    table |= render_params(definition)
    if definition.jitter_ms:
        table["jitter"] = format_duration(definition.jitter_ms)
    if definition.retry != DEFAULTS.retry:
        table["retry"] = _render_retry(definition.retry, has_queue=bool(definition.queue))
    return table


def _render_calendars(definition: Definition) -> dict[str, Any]:
    table: dict[str, Any] = {key: list(names) for key in ("include", "exclude") if (names := getattr(definition, key))}
    table |= {"move": definition.move.value} if definition.move is not None else {}
    return {"calendar": table} if table else {}


def _job_key(table: JobTable, name: str) -> str:
    """Return the key of another job. A name without a namespace belongs to the namespace of this job."""
    return normalize("NFC", name if "/" in name else f"{table.namespace}/{name}")


def _for_each(table: JobTable) -> ForEach | None:
    given = table.for_each
    return None if given is None else ForEach(_job_key(table, given.step), given.result, given.param)


def _queue(table: JobTable) -> str:
    """Return the key of the queue. A name without a namespace belongs to the namespace of the job."""
    if table.queue is None:
        return ""
    return table.queue if "/" in table.queue else f"{table.namespace}/{table.queue}"


def _lock(name: str, add_problem: AddProblem) -> str:
    """Return the key of the lock. A name without a namespace belongs to "default", as on the command line."""
    if found := re.match(r"([\w./-]{0,200})\$?\{+ *(?:params?\.)?(\w{1,64}) *\}", name):
        keys = f'lock = "{found[1].rstrip("-_./") or "NAME"}" and lock_per = "{found[2]}"'
        add_problem("lock", f"cannot have a placeholder; for one lock for each value of a param, write {keys}")
        return ""
    return name if "/" in name or not name else f"default/{name}"


def _jitter_ms(table: JobTable, add_problem: AddProblem) -> int:
    if table.jitter is None:
        return 0
    if all(getattr(table, key) is None for key in TIME_KEYS):
        add_problem("jitter", "allowed only with schedule, every or at")
    return duration_ms("jitter", table.jitter, add_problem, max_ms=limits.JITTER_MS_MAX)


def _misfire(table: JobTable, add_problem: AddProblem) -> Misfire:
    window_ms = duration_ms("misfire.window", table.misfire.window, add_problem)
    slots_max = Misfire().max if table.misfire.max is None else table.misfire.max
    if not 1 <= slots_max <= limits.MISFIRE_REPLAY_MAX:
        add_problem("misfire.max", f"must be from 1 to {limits.MISFIRE_REPLAY_MAX}; got {slots_max}")
    return Misfire(table.misfire.policy, window_ms, slots_max)


def _render_misfire(misfire: Misfire) -> dict[str, Any]:
    table: dict[str, Any] = {}
    if misfire.policy != DEFAULTS.misfire.policy:
        table["policy"] = str(misfire.policy)
    if misfire.window_ms != DEFAULTS.misfire.window_ms:
        table["window"] = format_duration(misfire.window_ms)
    if misfire.max != DEFAULTS.misfire.max:
        table["max"] = misfire.max
    return table


def _render_flow(flow: FlowPolicy) -> dict[str, Any]:
    table: dict[str, Any] = {"overlap": flow.overlap.value} if flow.overlap is not None else {}
    return table | ({"within": format_duration(flow.within_ms)} if flow.within_ms else {})


def _ping(table: JobTable, add_problem: AddProblem) -> dict[str, Any]:
    if table.ping and table.ping_reference is not None:
        add_problem("ping_reference", "must not stand beside `ping`; remove one of them")
    given = table.ping if table.ping_reference is None else table.ping_reference
    reference = parse_reference("ping", given, add_problem) if isinstance(given, dict) else None
    # Without a URL, `ping_also` has no effect, so that [defaults] can set it for all jobs that have one.
    also = tuple([signal for signal in PingSignal if given and signal in table.ping_also])
    return {"ping": given if isinstance(given, str) else "", "ping_reference": reference, "ping_also": also}


def _render_notify(notify: Notify) -> dict[str, Any]:
    table: dict[str, Any] = {"to": list(notify.to)} if notify.to or notify.is_quiet else {}
    table |= {"after": notify.after} if notify.after != DEFAULTS.notify.after else {}
    return table | ({"remind": format_duration(notify.remind_ms)} if notify.remind_ms else {})


def _keep(given: KeepTable, add_problem: AddProblem) -> Keep:
    def read_ms(key: str, text: str | None) -> int:
        if text is None:
            return 0
        return duration_ms(key, text, add_problem, min_ms=limits.KEEP_MS_MIN, max_ms=limits.INSTANT_MS_MAX)

    of_job = limits.KEEP_OUTPUT_BYTES_MIN, limits.MEMORY_BYTES_MAX
    of_attempt = limits.ATTEMPT_OUTPUT_BYTES_MIN, limits.ATTEMPT_OUTPUT_BYTES_MAX
    return Keep(
        history_ms=read_ms("keep.history", given.history),
        output_ms=read_ms("keep.output", given.output),
        output_bytes_max=_size("keep.output_max", given.output_max, of_job, add_problem),
        attempt_output_bytes_max=_size("keep.attempt_output_max", given.attempt_output_max, of_attempt, add_problem),
    )


def _size(key: str, text: str | None, bounds: tuple[int, int], add_problem: AddProblem) -> int:
    if text is None:
        return 0
    try:
        size = parse_size(text)
    except ValueError as error:
        add_problem(key, str(error))
        return 0
    lowest, highest = bounds
    if not lowest <= size <= highest:
        add_problem(key, f"must be from {format_size(lowest)} to {format_size(highest)}; got {text}")
    return size


def _render_keep(keep: Keep) -> dict[str, Any]:
    durations = {"history": keep.history_ms, "output": keep.output_ms}
    table: dict[str, Any] = {key: _days(kept_ms) for key, kept_ms in durations.items() if kept_ms}
    sizes = {"output_max": keep.output_bytes_max, "attempt_output_max": keep.attempt_output_bytes_max}
    return table | {key: format_size(size) for key, size in sizes.items() if size}


def _days(duration_ms: int) -> str:
    """Format a duration. A whole number of days is written in days, because 90d is easier to read than 12w6d."""
    return format_duration(duration_ms) if duration_ms % _DAY_MS else f"{duration_ms // _DAY_MS}d"


def _with_final_failures(table: JobTable, codes: ExitCodes, add_problem: AddProblem) -> ExitCodes:
    """Return the exit codes by which `retry = 0` holds for items, which a queue would otherwise deliver again.

    An exception has the exit code 1. A command may fail with any code, so only its queue can make a failure final.
    """
    if table.retry is None or table.retry.max != 0 or not table.queue:
        return codes
    if table.class_:
        is_decided = codes.retry or 1 in codes.success
        return codes if is_decided else replace(codes, no_retry=tuple(sorted({1, *codes.no_retry})))
    if table.mode is not Mode.QUEUE:  # in that mode, the item of a slot has one run
        queue = _queue(table).removeprefix("default/")
        advice = f"leave it out, and for one delivery enter: peercron queue set {queue} --max-attempts 1"
        add_problem("retry.max", f"0 cannot keep the queue from delivering a failed item again; {advice}")
    return codes


def _retry(table: JobTable, add_problem: AddProblem) -> Retry:
    if (given := table.retry) is None:
        return Retry()
    if given.max is None and not table.queue:
        add_problem("retry.max", "required in a job without a queue")
    base_ms = duration_ms("retry.base", given.base, add_problem)
    cap_ms = _default_cap_ms(given.backoff, base_ms)
    if isinstance(given.cap, str):
        cap_ms = duration_ms("retry.cap", given.cap, add_problem)
    return Retry(given.max or 0, given.backoff, base_ms, cap_ms, given.jitter, given.on)


def _default_cap_ms(backoff: Backoff, base_ms: int) -> int:
    """Return the longest pause of a `retry` without `cap`. A long `base` gets the same room to grow as the default."""
    usual = DEFAULTS.retry
    if backoff is Backoff.FIXED or base_ms <= _SHORT_BASE_MS_MAX:
        return max(usual.cap_ms, base_ms)
    return max(base_ms, min(base_ms * usual.cap_ms // usual.base_ms, limits.TIMEOUT_MS_MAX))


def _render_retry(retry: Retry, *, has_queue: bool) -> dict[str, Any]:
    default = DEFAULTS.retry
    table: dict[str, Any] = {"max": retry.max} if retry.max or not has_queue else {}
    table |= {key: str(value) for key in ("backoff", "on") if (value := getattr(retry, key)) != getattr(default, key)}
    if retry.base_ms != default.base_ms:
        table["base"] = format_duration(retry.base_ms)
    if retry.cap_ms != default.cap_ms or retry.cap_ms != _default_cap_ms(retry.backoff, retry.base_ms):
        table["cap"] = format_duration(retry.cap_ms)
    return table | ({} if retry.jitter else {"jitter": False})


def read_exit_codes(table: ExitCodesTable | None, add_problem: AddProblem) -> ExitCodes:
    """Return the codes in order. 0 is always a success, so it is not stored."""
    table = table or ExitCodesTable()
    if table.retry == ():
        advice = "for no retries, leave out this key and the job's `retry`"
        add_problem("exit_codes.retry", f"must have at least one code; {advice}")
    success, retry, no_retry = (
        {given} if isinstance(given, int) else set(given or ())
        for given in (table.success, table.retry, table.no_retry)
    )
    return ExitCodes(tuple(sorted(success - {0})), tuple(sorted(retry)), tuple(sorted(no_retry)))


def render_exit_codes(codes: ExitCodes) -> dict[str, Any]:
    table = {key: list(listed) for key in _EXIT_CODE_KEYS if (listed := getattr(codes, key))}
    return {"exit_codes": table} if table else {}
