"""Completes the table of a job with the [defaults] of its file. Tables are merged key by key."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from peercron.core.model.policies import Guarantee, Mode
from peercron.core.validation.application_jobs import FIELDS_OF_APPLICATION_JOBS
from peercron.formats.jobspec.idle_keys import idle_keys, without_keys
from peercron.formats.jobspec.modes import with_implied_mode
from peercron.formats.jobspec.params import merged_params
from peercron.formats.jobspec.problems import duration_ms
from peercron.formats.jobspec.schema import DEFAULTS_OF_MODE, KEYS_OF_TASKS, JobTable, fields_of
from peercron.formats.jobspec.spellings import respelled
from peercron.formats.jobspec.triggers import DATE_KEYS, EVERY_PREFIX, TIME_KEYS

#: A job has these whole or not at all: a reference names one source, and `checks` is a list.
_NOT_MERGED: Final = ("ping", "env_file", "checks")


def with_defaults(table: object, defaults: Mapping[str, Any]) -> object:
    """Return the table of a job with the defaults that apply to it. The defaults must be valid."""
    if not isinstance(table, dict) or not defaults:
        return table
    # An empty time zone counts as a missing one, so the default applies.
    own = {key: value for key, value in with_implied_mode(table).items() if (key, value) != ("timezone", "")}
    allowed = _allowed_defaults(own, defaults)
    job = _merged(allowed, own)
    idle = idle_keys(job)
    return _merged(without_keys(allowed, idle), own) if idle else job


def _allowed_defaults(table: Mapping[str, object], defaults: Mapping[str, object]) -> dict[str, object]:
    """Return the defaults that are allowed for this kind of job."""
    schedule = table.get("schedule", EVERY_PREFIX)
    skipped = {"dst"} if isinstance(schedule, str) and schedule.lower().startswith(EVERY_PREFIX) else set()
    skipped |= {"timezone", "jitter", "calendar"} if not set(TIME_KEYS) & table.keys() else set()
    skipped |= set(DATE_KEYS) if not {"schedule", "every"} & table.keys() else set()
    guarantee, mode = table.get("guarantee"), table.get("mode", with_implied_mode(dict(defaults)).get("mode"))
    skipped |= {"retry"} if guarantee and respelled("guarantee", guarantee, Guarantee) == "at_most_once" else set()
    mode = respelled("mode", mode, Mode) if mode else Mode.SINGLE
    # `flow` is a setting for the first job of a flow, so a job with `after` does not get it from [defaults].
    skipped |= {"flow" if table.get("after") else "require"}
    has_pool = table.get("pool", defaults.get("pool"))
    skipped |= {"priority"} if not has_pool or mode == Mode.SLICE else set()
    skipped |= {key for key, needed in DEFAULTS_OF_MODE.items() if mode != needed}
    skipped |= {key for key, tasks in KEYS_OF_TASKS.items() if not set(tasks) & table.keys()}
    container = table.get("container")
    if "class" in table or (container and not (isinstance(container, dict) and container.get("user"))):
        skipped -= {"user"}  # the job is refused, because it would run with more rights than the file says
    skipped |= {"background"} if container else set()
    skipped |= defaults.keys() - FIELDS_OF_APPLICATION_JOBS if "application" in table else set()
    return {key: value for key, value in defaults.items() if key not in skipped}


def _merged(defaults: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    job = {**defaults, **own}
    for key in (own.keys() & defaults.keys()).difference(_NOT_MERGED):
        field = fields_of(JobTable)[key]
        common, table = (respelled(key, each[key], field.kind, field.key) for each in (defaults, own))
        if not (isinstance(common, dict) and isinstance(table, dict)):
            continue
        if key in ("env", "params"):
            job[key] = common | table if key == "env" else merged_params(common, table)
        elif table and table.get(field.key.main_key) not in (0, []):  # these three forms switch the default off
            job[key] = _compatible(key, common, table, job) | table
    return job


def _compatible(key: str, common: dict[str, Any], own: dict[str, Any], job: Mapping[str, Any]) -> dict[str, Any]:
    """Return a table of the defaults without what contradicts the job's own table."""
    if key == "retry":
        base, cap = ((common | own).get(name) for name in ("base", "cap"))
        if isinstance(base, str) and isinstance(cap, str) and _ms(base) > _ms(cap) > 0:
            return common | dict.fromkeys(("base", "cap"), own.get("base", cap))
    if key == "concurrency" and respelled("mode", with_implied_mode(dict(job)).get("mode"), Mode) in (
        Mode.STANDBY,
        Mode.TURNS,
    ):
        return without_keys(common, ["per_node"])
    if key == "exit_codes":
        return _without_listed(without_keys(common, ["retry", "no_retry"] * bool(own.keys() - {"success"})), own)
    if key == "calendar":
        left = _without_listed(without_keys(common, ["move"]), own)
        has_names = any((left | own).get(name) for name in ("include", "exclude"))
        return left | {"move": common.get("move")} if has_names and "move" in common else left
    return common


def _without_listed(common: dict[str, Any], own: dict[str, Any]) -> dict[str, Any]:
    """Return a table of lists without the values that the job has in one of its own lists."""

    def values(given: object) -> list[object]:
        return list(given) if isinstance(given, list | tuple) else [given]

    taken = [None, *(each for name, given in own.items() if name != "move" for each in values(given))]
    lists = {name: [each for each in values(given) if each not in taken] for name, given in common.items()}
    return {name: left for name, left in lists.items() if left}


def _ms(text: str) -> int:
    """Return 0 for an invalid duration, which the reader of the job reports."""
    return duration_ms("", text, lambda key, message: None)
