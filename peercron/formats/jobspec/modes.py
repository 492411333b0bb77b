"""How the nodes share a job: `mode`, `where`, `nodes`, and the keys that only one mode allows, such as `slice`."""

from __future__ import annotations

from typing import Any

import msgspec

from peercron.core import limits
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import MaxFailures, Mode, OnAbsent
from peercron.core.model.triggers import EventTrigger, HookTrigger, ManualTrigger
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.built_in_defaults import DEFAULTS
from peercron.formats.jobspec.problems import AddProblem, duration_ms
from peercron.formats.jobspec.schema import MODE_KEYS, JobTable
from peercron.units import format_duration

#: Keys whose values need no conversion between the table and the definition.
_SAME_VALUES = ("failback", "losers", "count", "order", "sync", "quorum", "shards")
_SHARE = lazy_pattern(r"([0-9]{1,3}) ?%")


def with_implied_mode(table: dict[str, object]) -> dict[str, object]:
    """Return the table of a job with the mode that `for_each` or `together_on` implies, unless it names a mode."""
    if table.get("for_each") is not None:
        return {"mode": Mode.PARALLEL.value} | table
    return {"mode": Mode.STANDBY.value} | table if table.get("together_on") else table


def locks_requests_by_value(definition: Definition) -> bool:
    """Return whether `overlap` is "allow" by default. Otherwise a run would hold up those for other values.

    Slots are still skipped, because they all have the same value. Shards and slices cannot overlap.
    """
    if not definition.lock_per or definition.has_numbered_shards or definition.mode in (Mode.QUEUE, Mode.SLICE):
        return False
    return isinstance(definition.trigger, ManualTrigger | HookTrigger | EventTrigger)


def read_mode(table: JobTable, add_problem: AddProblem) -> dict[str, Any]:
    """Return the fields of the definition that describe the mode."""
    for key, mode in MODE_KEYS.items():
        if getattr(table, key) is not None and table.mode is not mode:
            add_problem(key, f'allowed only with mode = "{mode.value}"')
    if len(set(table.nodes)) < len(table.nodes):
        add_problem("nodes", "must not name a node twice")
    fields: dict[str, Any] = {
        "mode": table.mode,
        "where": table.where.strip(),
        "nodes": table.nodes,
        "workers": table.workers,
    }
    fields |= {key: value for key in _SAME_VALUES if (value := getattr(table, key)) is not None}
    if table.failback_after is not None:
        fields["failback_after_ms"] = duration_ms("failback_after", table.failback_after, add_problem)
    if table.shards == 0:  # in the definition, 0 means one shard per node
        add_problem("shards", f"must be from 1 to {limits.SHARDS_MAX}")
    if table.max_failures is not None:
        fields["max_failures"] = _max_failures(table.max_failures, add_problem)
    return fields | {"slice_ms": _slice_ms(table, add_problem), "on_absent": table.on_absent}


def _max_failures(value: int | str, add_problem: AddProblem) -> MaxFailures | None:
    if isinstance(value, int) and 0 <= value <= limits.FAILURES_ALLOWED_MAX:
        return MaxFailures(value)
    if isinstance(value, str) and (share := _SHARE.fullmatch(value)) and int(share[1]) <= 100:
        return MaxFailures(int(share[1]), percent=True)
    most = limits.FAILURES_ALLOWED_MAX
    add_problem("max_failures", f'must be a number from 0 to {most}, or a share in whole percent such as "5%"')
    return None


def _slice_ms(table: JobTable, add_problem: AddProblem) -> int:
    if table.mode is not Mode.SLICE:
        for key, default in (("slice", "0s"), ("on_absent", OnAbsent.SKIP)):
            if getattr(table, key) != default:
                add_problem(key, 'allowed only with mode = "slice"')
        return 0
    if table.slice == "0s":
        add_problem("slice", 'required with mode = "slice": the length of each node\'s time slice, such as 10s')
        return limits.SLICE_MS_MIN
    return duration_ms("slice", table.slice, add_problem, min_ms=limits.SLICE_MS_MIN, max_ms=limits.SLICE_MS_MAX)


def render_mode(definition: Definition) -> dict[str, Any]:
    """Return the keys of jobs.toml that describe the mode. Keys with their default value are left out."""
    table: dict[str, Any] = {}
    for key in ("on_absent", "mode", "where", *_SAME_VALUES):
        if (value := getattr(definition, key)) != getattr(DEFAULTS, key):
            table[key] = list(value) if isinstance(value, tuple) else msgspec.to_builtins(value)
    if definition.for_each is not None and definition.mode is Mode.PARALLEL:
        del table["mode"]  # otherwise a job from which somebody removes `for_each` would run on every node
    if definition.together_on and definition.mode is Mode.STANDBY:
        del table["mode"]
    if definition.failback_after_ms != DEFAULTS.failback_after_ms:
        table["failback_after"] = format_duration(definition.failback_after_ms)
    if (budget := definition.max_failures) is not None:
        table["max_failures"] = str(budget) if budget.percent else budget.value
    if definition.nodes:
        table["nodes"] = list(definition.nodes)
    if definition.workers:
        table["workers"] = list(definition.workers)
    if definition.slice_ms:
        table["slice"] = format_duration(definition.slice_ms)
    return table
