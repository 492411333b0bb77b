"""Records who made a change, if that is known: in the audit log, and in the events that the change causes."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache
from typing import Final, NamedTuple

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands import COMMANDS, Command
from peercron.core.commands.alerts import RouteAlerts
from peercron.core.commands.application_jobs import DeclareJob
from peercron.core.commands.audit import RecordChange
from peercron.core.commands.jobs import AdoptJobs, ApplyJobs, MoveJob, PutJob
from peercron.core.commands.leases import OpenClient
from peercron.core.commands.members import ConfirmDown, DrainMember
from peercron.core.commands.message_queues import AckItems, ExtendDelivery, MoveCalls, NackItems
from peercron.core.commands.namespaces import DeleteNamespace, PurgeNamespace, SetNamespace
from peercron.core.commands.runs import CancelBackfill, CancelFlow, DismissFlow, RetryFlow
from peercron.core.commands.snapshot_restore import AdoptSnapshot
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.commands.workers import RemoveWorker
from peercron.core.limits import JOBS_PER_FILE_MAX, NAME_LENGTH_MAX
from peercron.core.model.event_log import JOB, MOVE, MOVED_TO, Facts
from peercron.core.model.jobs import Job
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import NOUNS
from peercron.core.model.tokens import Token
from peercron.core.queries.flows.jobs_of_flow import remaining_steps
from peercron.core.queries.flows.next_steps import steps_to_retry
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.flows.unrepaired_flows import is_left
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.reasons import shortened
from peercron.first_use import lazy_pattern
from peercron.units import counted

#: The commands that change application data; see `Command.is_data`.
DATA_CHANGES: Final = frozenset(kind for kind in COMMANDS if kind.is_data)
#: The commands that can give or withdraw rights.
_OF_RIGHTS: Final = frozenset(
    {CreateToken, RevokeToken, SetNamespace, DeleteNamespace, ApplyJobs, AdoptJobs, AdoptSnapshot, PurgeNamespace}
)
#: The commands that get an entry for each event of a job.
_OF_MANY_JOBS: Final = frozenset({ApplyJobs, AdoptJobs, PurgeNamespace})
#: Matches the part of a name before its slash, unless that is a pattern.
_NAMESPACE: Final = lazy_pattern(r"[^*?\[ ]+")
#: Fields that name what a command acts on. The audit log uses the first of them that is not empty.
_NAMES: Final = (
    "name",
    "key",
    "run_id",
    "flow_id",
    "address",
    "member",
    "restore_id",
    "pattern",
    "group",
    "label",
    "client",
    "file_id",
    "upload",
)
#: Each job that a file changes gets an entry, like that of the command that changes one job in this way.
_JOB_CHANGES: Final = {
    "created": "put_job",
    "changed": "put_job",
    "deleted": "delete_job",
    "paused": "pause_job",
    "resumed": "resume_job",
    "moved": MOVE,
}


def apply_for(state: ClusterState, by: str, command: Command, change: Callable[[], Verdict]) -> Verdict:
    """Call `change`, which applies the command, and record `by` as the sender of the command.

    If `by` is empty, the sender is unknown or is the cluster itself. The audit log then gets only changes of rights.
    """
    events, index = state.event_log, state.index
    if not by and type(command) not in _OF_RIGHTS:
        return change()
    state.actor = by  # revisions store their author, also on a member that keeps no events
    if events is None:
        verdict = change()
        state.actor = ""
        return verdict
    changes, job_events = _changes_of_command(state, command) if by else [], list[tuple[str, str]]()
    events.actor, events.job_events = by, job_events if by and type(command) in _OF_MANY_JOBS else None
    tokens, namespaces = dict(state.tokens) if type(command) in _OF_RIGHTS else None, state.namespaces
    jobs = jobs_before_restore(state) if by and type(command) is AdoptSnapshot else None
    verdict = change()
    state.actor = events.actor = ""
    events.job_events = None
    # A repeated request leaves the index unchanged, and must not get a second audit entry.
    if type(verdict) is not Done or state.index == index:
        return verdict
    for event, keys in job_events:
        changes.append(Change(_JOB_CHANGES[event], keys, keys.rpartition(MOVED_TO)[2].partition("/")[0]))
    if jobs is not None:
        changes += changes_of_restored_jobs(jobs, state)
    elif by and type(command) is AdoptSnapshot:
        changes[0] = changes[0]._replace(details=JOBS_UNLISTED)
    if tokens is not None:
        for each in (*changes_of_tokens(tokens, state), *changes_of_namespaces(namespaces, state)):
            if changes and each[:2] == changes[0][:2]:
                changes[0] = each
            else:
                changes.append(each)
    for n, (what, name, namespace, details) in enumerate(changes, 1):
        state.record_change(what, name, namespace, by, n=n, is_data=command.is_data, details=details)
    if changes:
        state.notify("event", "", "")
    return verdict


def _changes_of_command(state: ClusterState, command: Command) -> list[Change]:
    """Return the command's own change, and then those of further jobs. Call this before it is applied."""
    (what, name), job = change_of(state, command), job_of(state, command)
    namespace = _namespace_of(command, job or name)
    if command.is_data:  # the checkpoints of a job would bury the changes that people have made
        return [Change(what, name, namespace)]
    # Programs know the `name` of a backfill's entry as empty, so its id is a detail.
    details = {JOB: job, "backfill": getattr(command, "backfill_id", "")}
    changes = [Change(what, name, namespace, tuple([pair for pair in details.items() if pair[1]]))]
    with suppress(LookupError):  # rows that contradict each other must not stop every member; `apply` reports them
        changes += changes_of_other_jobs(state, command, job)
    return changes


@applies(RecordChange)
def record_change(state: ClusterState, command: RecordChange) -> Verdict:
    """Accept the command. Its only effect is the entry that `apply_for` adds to the audit log."""
    if max(len(command.what), len(command.name)) > NAME_LENGTH_MAX:
        return refuse(state.index, Refusal.INVALID, "invalid_resource_name", shortened(command.name, NAME_LENGTH_MAX))
    return Done(state.index)


def change_of(state: ClusterState, command: Command) -> tuple[str, str]:
    """Return the command's action and the name of the resource that it acts on, for the audit log.

    Call it before the command is applied, because the command may remove the row that has the name.

    >>> from peercron.core.commands.shared_state import PutKey
    >>> change_of(ClusterState(), PutKey("default", "stock", b"10"))
    ('put_key', 'default/stock')
    """
    if isinstance(command, RecordChange):
        return command.what, command.name
    if isinstance(command, DrainMember) and not command.drained:
        return "undrain_member", name_of(state, command.member)
    if isinstance(command, AckItems | NackItems | ExtendDelivery):
        name = delivery.queue if (delivery := state.deliveries.get(command.token)) is not None else ""
    elif isinstance(command, ConfirmDown | DrainMember | RemoveWorker):
        name = name_of(state, command.member)
    else:
        name = _name_in(command)
    return _snake_case(type(command).__name__), name


def _namespace_of(command: Command, name: str) -> str:
    """Return the namespace in which a command acts on the object with this name, or "" if it acts on the cluster."""
    if namespace := getattr(command, "namespace", ""):
        return str(namespace)
    if isinstance(command, OpenClient):  # its label is "host/pid" by default
        return ""
    namespace, slash, _ = name.partition("/")
    return namespace if slash and _NAMESPACE.fullmatch(namespace) else ""


def _name_in(command: Command) -> str:
    match command:
        case PutJob() | DeclareJob():
            return command.definition.key
        case ApplyJobs():
            others = Counter(NOUNS[type(resource)] for resource in command.resources)
            return ", ".join(counted(n, noun) for noun, n in [("job", len(command.definitions)), *others.items()])
        case MoveJob():
            return f"{command.key}{MOVED_TO}{command.namespace}/{command.name}"
        case RouteAlerts():
            return ", ".join(command.channels)
        case CreateToken():  # its namespace limits the token, and is no part of the name
            return command.name
        case _:
            name = next((str(value) for field in _NAMES if (value := getattr(command, field, ""))), "")
            return "/".join(filter(None, (getattr(command, "namespace", ""), name)))


@cache
def _snake_case(name: str) -> str:
    return re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower()


# Finds what the audit log needs beyond the name of a command: the jobs that it touches, and the rights that it gives.
#
# A command that touches several objects gets a further entry for each. So each entry names objects of one namespace
# only.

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
