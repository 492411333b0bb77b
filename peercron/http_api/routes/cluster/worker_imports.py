"""Route by which the replicas of an application define its Python jobs, when their nodes are workers."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

from aiohttp import web

from peercron.access.rights import beyond_application, is_pool_of_application
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.names import short_name
from peercron.core.queries.nodes.code_versions import code_report, newer_nodes
from peercron.errors import ConfigError, Problem, Refused
from peercron.execution.attached.part_limits import default_per_node
from peercron.formats.api import workers as api
from peercron.formats.api.code_header import CODE_HEADER, decode_code
from peercron.formats.jobspec.declared_pools import contradictions, split_pool
from peercron.formats.jobspec.parse import JobsDocument, read_document
from peercron.http_api.auth.caller_limits import CALLER_LIMITS, CallerLimits
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.request_parameters import fresh_state, own_key
from peercron.http_api.parsing.short_names import own_job, own_spec
from peercron.http_api.writes.commit import commit
from peercron.node.python_jobs.jobs_from_modules import (
    PROPOSAL_S,
    handover_command,
    import_command,
    module_of,
    skipped_jobs,
)
from peercron.node.python_jobs.pools_from_modules import pool_refusals
from peercron.system.cooperative_iteration import filter_cooperatively
from peercron.views.problems.old_code import outdated_text


@serves(api.IMPORT)
async def import_jobs(request: web.Request, body: api.ImportBody) -> api.Imported:
    """Make the Python jobs of one module those of the body. They run on the group of the request's worker token.

    The token must have a namespace. Jobs that an earlier request has defined for the module, and that are missing now,
    are deleted, except those in `kept`. Jobs of other owners are never changed, except those in `moved`.
    The module's jobs also move from a group that has no worker online, and no token with this namespace.
    A job may declare a pool that is named after the namespace.
    Nothing changes if the header Peercron-Code names a worker whose code is older than that of another one.
    """
    sender: CallerLimits | None = request.get(CALLER_LIMITS)
    if sender is None or not sender.group:
        advice = "peercron token create NAME --scope worker --group GROUP --namespace default"
        raise Refused("invalid", f"this request needs a worker token with a namespace; create one: {advice}")
    group = f"{sender.namespace}/{sender.group}"
    owner = f"import:{body.module}@{group}"
    tables = [own_job(request, table) | {"workers": [sender.group]} for table in body.jobs]
    document = await asyncio.to_thread(_read, owner, tables)
    document = replace(document, specs=tuple(own_spec(request, None, spec) for spec in document.specs))
    state = await fresh_state(request)
    problems = [
        Problem(spec.key, text)
        for spec in document.specs
        for text in beyond_application(state, spec.definition, sender.namespace)
    ]
    if foreign := [each.name for each in document.resources if not is_pool_of_application(each.name, sender.namespace)]:
        advice = f'write Pool("{sender.namespace}.{foreign[0].rpartition(".")[2]}", …)'
        problems = [Problem("pool", f"{foreign[0]} is outside the token's namespace; {advice}")]
    if problems:
        raise ConfigError(problems)
    worker_id, has_news = await _report_code(request, state, sender.group, group)
    state = await fresh_state(request) if has_news else state
    if names := newer_nodes(state, worker_id, owner):
        return {"changed": 0, "skipped": [], "outdated": outdated_text(names)}
    others, now_ms = await _in_other_groups(state, owner), max(state.now_ms, request.app[CLOCK].wall_ms())
    obstacles = {each: _obstacle(state, sender.namespace, each, now_ms) for each in set(others.values())}
    left = [key for key, other in others.items() if not obstacles[other]]
    if body.is_repeated and not left:
        return {"changed": 0, "skipped": _skipped(state, document, group, others, obstacles)}
    modules = {spec.key: module for spec in document.specs if (module := module_of(state, spec.key, group))}
    for module in set(modules.values()) - {body.module}:
        if names := newer_nodes(state, worker_id, owner, f"import:{module}@{group}"):
            return {"changed": 0, "skipped": [], "outdated": outdated_text(names)}
    asked = set(body.moved)
    moved = [key for key in modules if key in asked]
    if moved or left:
        await commit(request, handover_command(state, [*moved, *left], owner, sender.group))
        state = await fresh_state(request)
    limits = {spec.key: default_per_node(table) for spec, table in zip(document.specs, tables, strict=True)}
    # A worker learns its namespace only from the first response.
    kept = tuple(own_key(request, short_name(key)) for key in body.kept)

    def is_sibling(other: str) -> bool:
        return other.endswith(f"@{group}")

    if refusals := pool_refusals(state, document, is_sibling):
        raise ConfigError([Problem("", reason) for reason in dict.fromkeys(refusals.values())])
    command = import_command(state, document, kept, is_sibling, body.parameters, limits)
    changed = int((await commit(request, command)).value or 0) if command is not None else 0
    return {"changed": changed, "skipped": _skipped(state, document, group, others, obstacles)}


async def _report_code(request: web.Request, state: ClusterState, group: str, full_group: str) -> tuple[str, bool]:
    """Store the versions of the worker's modules. Returns its id or "", and whether the state has changed."""
    worker_id, digests = decode_code(request.headers.get(CODE_HEADER, ""))
    if (worker := state.workers.get(worker_id)) is None or worker.group != group:
        return "", False
    command = code_report(state, worker_id, {f"import:{name}@{full_group}": each for name, each in digests.items()})
    if command is not None:
        await node_of(request).propose(command, PROPOSAL_S)
    return worker_id, command is not None


async def _in_other_groups(state: ClusterState, owner: str) -> dict[str, str]:
    """Return key -> group of the jobs that the owner's module has defined for other groups in its namespace."""
    prefix = f"{owner.rpartition('/')[0]}/"

    def is_of_other(job: Job) -> bool:
        return job.definition.owner.startswith(prefix) and job.definition.owner != owner

    found = await filter_cooperatively(is_of_other, state.jobs.values())
    current = [state.jobs[job.uid] for job in found if job.uid in state.jobs]  # they may have changed meanwhile
    return {job.key: job.definition.owner.removeprefix(prefix) for job in current if is_of_other(job)}


def _obstacle(state: ClusterState, namespace: str, group: str, now_ms: int) -> str:
    """Return what must happen before the jobs of this group move, or "". With a token, it may come back."""
    tokens = (each for each in state.tokens.values() if (each.namespace, each.group) == (namespace, group))
    if names := sorted(each.name for each in tokens if each.alive(now_ms)):
        return "stop its workers, and enter " + " && ".join(f"peercron token revoke {name}" for name in names)
    return "stop its workers" if any(each.group == group and each.open for each in state.workers.values()) else ""


def _skipped(
    state: ClusterState, document: JobsDocument, group: str, others: dict[str, str], obstacles: dict[str, str]
) -> list[api.SkippedImport]:
    found = []
    for key, reason in skipped_jobs(state, document).items():
        entry: api.SkippedImport = {"job": key, "reason": reason, "module": module_of(state, key, group)}
        if other := others.get(key):
            entry["reason"] += f"; to move it here from the group {other}, {obstacles[other]}"
            entry["group"] = other
        found.append(entry)
    return found


def _read(owner: str, tables: list[dict[str, Any]]) -> JobsDocument:
    """Return the jobs and the pools that they declare. Raises ConfigError."""
    if reasons := contradictions(tables):
        raise ConfigError([Problem("", reason) for reason in dict.fromkeys(reasons.values())])
    pairs = [split_pool(table) for table in tables]
    document = read_document({"version": 1, "owner": owner, "jobs": [table for table, _ in pairs]})
    return replace(document, resources=tuple({pool.name: pool for _, pool in pairs if pool}.values()))
