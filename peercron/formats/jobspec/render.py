"""Converts definitions to jobs as people write them. Keys with their default value are left out.

Reading the result again gives the same definition, apart from keys without effect, which only stored jobs have.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import fields
from typing import Any

from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Overlap
from peercron.formats.jobspec.built_in_defaults import DEFAULTS
from peercron.formats.jobspec.health_checks import render_check
from peercron.formats.jobspec.idle_keys import idle_keys, without_keys
from peercron.formats.jobspec.modes import locks_requests_by_value, render_mode
from peercron.formats.jobspec.parse import VERSION
from peercron.formats.jobspec.policies import render_policies
from peercron.formats.jobspec.schema import JOB_KEYS, STORED_KEYS
from peercron.formats.jobspec.task_kinds import render_task
from peercron.formats.jobspec.triggers import render_trigger
from peercron.units import format_duration

_STORED_FIELDS = tuple(field.name for field in fields(Definition) if field.name in STORED_KEYS)


def render_document(jobs: Iterable[tuple[Definition, bool]]) -> dict[str, Any]:
    """Return the content of a jobs.toml. `jobs` has pairs of a definition and a flag: whether the job is paused.

    Applying the document to the same cluster changes nothing.
    """
    jobs = list(jobs)
    head = render_head(definition for definition, _ in jobs)
    owner = head.get("owner", "")
    return head | {"jobs": [render_job(definition, paused=paused, owner=owner) for definition, paused in jobs]}


def render_head(definitions: Iterable[Definition]) -> dict[str, Any]:
    """Return the keys before the first job: the version, and the owner if all jobs have the same owner."""
    owners = {definition.owner for definition in definitions}
    shared = owners.pop() if len(owners) == 1 else ""
    return {"version": VERSION} | ({"owner": shared} if shared else {})


def render_job(definition: Definition, *, paused: bool = False, owner: str = "") -> dict[str, Any]:
    """Return a job as a table.

    `owner` is the owner in the head of the document. The table has the key `owner` only if the job's owner differs.
    """
    table: dict[str, Any] = {"name": definition.name}
    if definition.namespace != "default":
        table["namespace"] = definition.namespace
    if definition.owner != owner:
        table["owner"] = definition.owner
    if definition.description:
        table["description"] = definition.description
    if definition.tags:
        table["tags"] = list(definition.tags)
    table |= render_trigger(definition.trigger, has_calendar=bool(definition.include or definition.exclude))
    table |= render_task(definition.task)
    if definition.is_forbid_explicit:
        table["overlap"] = str(definition.overlap)
    elif locks_requests_by_value(definition):  # without the key, the runs of a job from 0.7.0 would begin to overlap
        table["overlap"] = str(Overlap.QUEUE_ALL)
    for key in ("overlap", "guarantee", "on_disconnect"):
        if (value := getattr(definition, key)) != getattr(DEFAULTS, key):
            table[key] = str(value)
    table |= render_mode(definition) | render_policies(definition)
    for field in _STORED_FIELDS:
        if (value := getattr(definition, field)) != getattr(DEFAULTS, field):
            key = STORED_KEYS[field]
            table[key] = format_duration(value) if JOB_KEYS[key].duration else value
    if definition.checks:
        table["checks"] = [render_check(check) for check in definition.checks]
    if paused:
        table["paused"] = True
    return without_keys(table, idle_keys(table))
