"""Finds what the audit log needs beyond the name of a command: the jobs that it touches, and the rights that it gives.

A command that touches several objects gets a further entry for each. So each entry names objects of one namespace only.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.message_queues import MoveCalls
from peercron.core.commands.runs import CancelBackfill, CancelFlow, DismissFlow, RetryFlow
from peercron.core.limits import JOBS_PER_FILE_MAX
from peercron.core.model.event_log import Facts
from peercron.core.model.jobs import Job
from peercron.core.model.namespaces import Namespace
from peercron.core.model.tokens import Token
from peercron.core.queries.flows.jobs_of_flow import remaining_steps
from peercron.core.queries.flows.next_steps import steps_to_retry
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.flows.unrepaired_flows import is_left

#: The details of a restore that has too many jobs for an entry each.
JOBS_UNLISTED: Final[Facts] = (("incomplete", f"a restore lists its jobs only up to {JOBS_PER_FILE_MAX}"),)


class Change(NamedTuple):
    """An entry of the audit log without its position, its time and its caller."""

    what: str
    name: str
    namespace: str = ""
    details: Facts = ()


def job_of(state: ClusterState, command: Command) -> str:
    """Return the key of the job whose run, flow or backfill the command names, or ""."""
    for field in ("run_id", "flow_id", "backfill_id", "job_uid"):
        if uid := getattr(command, field, "").partition("/")[0]:
            job = state.jobs.get(uid)
            return job.key if job is not None else state.deleted_jobs.get(uid, "")
    return ""


def changes_of_other_jobs(state: ClusterState, command: Command, first: str) -> list[Change]:
    """Return a change for each job besides `first` that the command acts on. Call this before it is applied."""
    keys: Iterable[str]
    match command:
        case CancelFlow(flow_id):
            what, keys, cause = "cancel_step", _open_steps(state, flow_id), ("flow", flow_id)
        case CancelBackfill(backfill_id) if row := state.backfills.get(backfill_id):
            flows = (f"{row.id}-{nth}" for nth in range(len(row.outcomes)))
            keys = dict.fromkeys(key for flow_id in flows for key in _open_steps(state, flow_id))
            what, cause = "cancel_step", ("backfill", backfill_id)
        case RetryFlow(flow_id, start) if (known := find_flow(state, flow_id)) and (not start or start in known.steps):
            what, keys, cause = "retry_step", steps_to_retry(state, known, start), ("flow", flow_id)
        case DismissFlow(flow_id) if known := find_flow(state, flow_id):
            keys = [key for key, step in known.steps.items() if is_left(step)]
            what, cause = "dismiss_step", ("flow", flow_id)
        case MoveCalls():
            first = f"{command.namespace}/{command.name}"
            what, keys, cause = "take_calls", [command.job_key], ("queue", first)
        case _:
            return []
    home = first.partition("/")[0]
    others = ((key, key.partition("/")[0]) for key in keys if key != first and key in state.job_uids)
    return [Change(what, key, namespace, (cause,) if namespace == home else ()) for key, namespace in others]


def _open_steps(state: ClusterState, flow_id: str) -> list[str]:
    """Return the steps of a live flow that have not ended, with those that have not begun."""
    steps = state.flow_steps.get(flow_id, {})
    return [*(key for key, step in steps.items() if not step.ended_ms), *remaining_steps(state, steps)]


def jobs_before_restore(state: ClusterState) -> dict[str, Job] | None:
    """Return the jobs by key. None: the cluster or the snapshot has too many for `changes_of_restored_jobs`."""
    restored = state.staged_state.jobs if state.staged_state is not None else {}
    if max(len(state.jobs), len(restored)) > JOBS_PER_FILE_MAX:
        return None
    return {job.key: job for job in state.jobs.values()}


def changes_of_restored_jobs(before: Mapping[str, Job], state: ClusterState) -> Iterator[Change]:
    """Yield the changes that a restore has made to the jobs, named like those of a file."""
    for key, gone in before.items():
        if key not in state.job_uids:
            yield Change("delete_job", key, gone.definition.namespace)
    for job in state.jobs.values():
        old = before.get(job.key)
        if old is None or old.definition != job.definition:
            yield Change("put_job", job.key, job.definition.namespace)
        if job.paused != (old is not None and old.paused):
            yield Change("pause_job" if job.paused else "resume_job", job.key, job.definition.namespace)


def changes_of_tokens(before: Mapping[bytes, Token], state: ClusterState) -> Iterator[Change]:
    """Yield an audit change for each token that was revoked, created or changed since `before`.

    If a new token has replaced a token of the same name, yield only the creation.
    """
    names = {token.name for token in state.tokens.values()}
    for token in before.values():
        if token.name not in names and token.alive(state.now_ms):
            yield Change("revoke_token", token.name, details=_rights_of_token(token))
    for digest, token in state.tokens.items():
        if digest not in before:
            yield Change("create_token", token.name, token.namespace, _rights_of_token(token))
        elif token != before[digest]:
            yield Change("change_token", token.name, details=_rights_of_token(token))


def _rights_of_token(token: Token) -> Facts:
    facts: Facts = (
        ("scopes", ",".join(token.scope_texts)),
        ("group", token.group),
        ("user", token.user),
        ("user_groups", ",".join(token.user_groups)),
        ("expires_ms", token.expires_ms),
    )
    return tuple(fact for fact in facts if fact[1])


def changes_of_namespaces(before: Mapping[str, Namespace], state: ClusterState) -> Iterator[Change]:
    """Yield an audit change for each namespace whose settings were deleted or set since `before`.

    The details of a `set_namespace` list the unchanged settings too.
    """
    yield from (Change("delete_namespace", name) for name in before if name not in state.namespaces)
    for name, row in state.namespaces.items():
        if row is not before.get(name):
            allow = ",".join(f"{group}={'+'.join(scopes)}" for group, scopes in row.allow)
            lists = (("workers", row.workers), ("pools", row.pools), ("channels", row.channels))
            details = (("allow", allow), *((key, ",".join(names)) for key, names in lists))
            yield Change("set_namespace", name, details=details)
