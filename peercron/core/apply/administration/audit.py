"""Records who made a change, if that is known: in the audit log, and in the events that the change causes."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from typing import Final

from peercron.core.apply.administration.audit_details import (
    JOBS_UNLISTED,
    Change,
    changes_of_namespaces,
    changes_of_other_jobs,
    changes_of_restored_jobs,
    changes_of_tokens,
    job_of,
    jobs_before_restore,
)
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
from peercron.core.commands.message_queues import AckItems, ExtendDelivery, NackItems
from peercron.core.commands.namespaces import DeleteNamespace, PurgeNamespace, SetNamespace
from peercron.core.commands.snapshot_restore import AdoptSnapshot
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.commands.workers import RemoveWorker
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.model.event_log import JOB, MOVE, MOVED_TO
from peercron.core.model.resources import NOUNS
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
