"""Puts the names of a definition that have no namespace into that of the caller; see `access.own_namespace`."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from aiohttp import web

from peercron.access.own_namespace import with_own_condition, with_own_lock
from peercron.core.apply.jobs.jobs import find
from peercron.core.cluster_state import ClusterState
from peercron.core.names import DEFAULT_NAMESPACE
from peercron.formats.jobspec.parse import JobSpec
from peercron.http_api.auth.rights import own_namespace
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import fresh_state


def own_job(request: web.Request, table: Any) -> Any:
    """Return the table of a job, with the caller's namespace if it names none."""
    return {"namespace": own_namespace(request)} | table if isinstance(table, dict) else table


def own_document(request: web.Request, document: Any) -> Any:
    """Return the content of a job file, with the caller's namespace for the jobs that name none."""
    if own_namespace(request) == DEFAULT_NAMESPACE or not isinstance(document, dict):
        return document
    return document | {"defaults": own_job(request, document.get("defaults", {}))}


def own_spec(request: web.Request, state: ClusterState | None, spec: JobSpec, former_key: str = "") -> JobSpec:
    """Return the job with the short names of `lock` and `when` in the caller's namespace.

    If the job exists in `state` with these names in `default`, they stay there. An administrator, for whom short names
    mean `default`, has then applied the same text.
    """
    if (namespace := own_namespace(request)) == DEFAULT_NAMESPACE:
        return spec
    jobs = [find(state, key) for key in (spec.key, former_key, *spec.moved_from)] if state is not None else []
    present = next((job.definition for job in jobs if job is not None), None)
    definition = with_own_condition(spec.definition, namespace, present)
    definition = with_own_lock(definition, namespace, present) if spec.has_short_lock else definition
    return replace(spec, definition=definition)


async def fresh_own_spec(request: web.Request, spec: JobSpec, former_key: str = "") -> JobSpec:
    """Return `own_spec` by the newest state. Waits for that only if the state matters."""
    matters = own_spec(request, None, spec).definition != spec.definition
    return own_spec(request, await fresh_state(request) if matters else node_of(request).state, spec, former_key)
