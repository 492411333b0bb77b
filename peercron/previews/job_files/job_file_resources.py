"""The calendars, pools and channels of a job file: how they differ from the cluster's, and who may change them."""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Iterable, Sequence
from typing import Any, Final

from peercron.access.rights import Rights, need_of_resource, sees_resource
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.alerts import Channel
from peercron.core.model.jobs import Job
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import NOUNS, DeclaredCalendar, DeclaredChannel, DeclaredPool, Resource, resource_key
from peercron.core.model.tokens import Scope, scope_text
from peercron.core.queries.jobs.owners import new_resource_owners
from peercron.core.queries.jobs.resources import owner_of, present_resource, resources_of
from peercron.core.row_copies import replace
from peercron.formats.api.jobs_toml import ResourceChange
from peercron.formats.jobspec.parse import JobsDocument
from peercron.formats.jobspec.resources import render_resource
from peercron.previews.authors import Author
from peercron.previews.calendar_preview import notes_on_calendar
from peercron.system.cooperative_iteration import iterate_cooperatively, list_cooperatively
from peercron.system.redaction.credentials import without_passwords
from peercron.views.teams.namespace_notes import notes_on_namespace

#: The slots are examined for this many changed calendars of a file. Each one takes a pass over all jobs.
CALENDAR_PREVIEWS_MAX: Final = 20


def without_kept_resources(
    author: Author, state: ClusterState, document: JobsDocument
) -> tuple[JobsDocument, list[ResourceChange]]:
    """Return the document without the resources that `if_missing` leaves alone, and a row for each of those.

    Raises Refused if it has another resource that the sender may not see.
    """
    rights, wanted, kept = author.rights, list[Resource](), list[ResourceChange]()
    for resource in document.resources:
        if not sees_resource(state, rights, resource):
            kept.append(_hidden(author, resource, if_missing=(type(resource), resource.name) in document.if_missing))
            continue
        if (type(resource), resource.name) in document.if_missing and present_resource(state, resource) is not None:
            kept.append(ResourceChange(kind=NOUNS[type(resource)], name=resource.name, action="unchanged"))
        else:
            wanted.append(resource)
    return dataclasses.replace(document, resources=tuple(wanted)), kept


def _hidden(author: Author, resource: Resource, *, if_missing: bool) -> ResourceChange:
    """Return an "unchanged" row for a resource that the sender may not see. Raises Refused without `if_missing`.

    Neither the row nor the refusal reveals whether the resource exists.
    """
    kind, need = NOUNS[type(resource)], need_of_resource(resource)
    if not if_missing:
        raise author.lacks(*need, what=f"{kind} {resource.name}", instead="take it out of the file")
    return ResourceChange(kind=kind, name=resource.name, action="unchanged")


def _lacking_scope(rights: Rights, resource: Resource) -> str:
    """Return the scope that an author of jobs lacks to change the resource. A caller that only plans lacks none."""
    need, is_author = need_of_resource(resource), rights.namespaces(Scope.JOBS) != frozenset()
    return scope_text(*need) if is_author and not rights.has(*need) else ""


def needed_resources(author: Author, state: ClusterState, resources: Sequence[Resource]) -> tuple[Resource, ...]:
    """Return the resources without the unchanged ones that the sender cannot set.

    The others stay even if they are unchanged, so that a request that is sent again has the same parts.
    """
    rights = author.rights
    return tuple(
        each for each in resources if rights.has(*need_of_resource(each)) or present_resource(state, each) != each
    )


async def resource_changes(
    author: Author, state: ClusterState, resources: Sequence[Resource], command: ApplyJobs
) -> list[ResourceChange]:
    """Return how a file changes each of its resources."""
    changes = await list_cooperatively(_difference(present_resource(state, each), each) for each in resources)
    new_owners = new_resource_owners(state, command)
    previews, planned = 0, PlannedResources(resources).added_to(state)
    async for resource, change in iterate_cooperatively(zip(resources, changes, strict=True)):
        notes: list[str] = []
        if change["action"] == "update" and isinstance(resource, DeclaredCalendar):
            previews += 1
            edit, now_ms = SetCalendar(resource.name, resource.rules), author.clock.wall_ms()
            is_examined = previews <= CALENDAR_PREVIEWS_MAX
            notes += (
                await notes_on_calendar(author.visible_state, edit, now_ms)
                if is_examined
                else ["its slots were not examined"]
            )
        if change["action"] != "unchanged" and isinstance(resource, Namespace) and not author.rights.confined:
            notes += notes_on_namespace(planned, resource)
        if change["action"] != "unchanged" and (scope := _lacking_scope(author.rights, resource)):
            notes.append(f"only a token with scope {scope} can apply this")
        if (owner := owner_of(state, resource)) and resource_key(type(resource), resource.name) in new_owners:
            change["action"] = "update"
            change["fields"] = change.get("fields", {}) | {"owner": (owner, resource.owner or None)}
        elif owner not in ("", resource.owner) and (resource.owner or change["action"] == "update"):
            notes.append(f"it stays with the owner {owner}, whose files can change it")
        if notes:
            change["notes"] = notes
    return changes


def _difference(present: Resource | None, wanted: Resource) -> ResourceChange:
    change = ResourceChange(kind=NOUNS[type(wanted)], name=wanted.name, action="unchanged")
    if present is None:
        change["action"] = "create"
    elif present != wanted:
        before, after = render_resource(present), render_resource(wanted)
        keys = sorted(key for key in before | after if before.get(key) != after.get(key))
        change["action"] = "update"
        change["fields"] = {key: (_shown(before.get(key)), _shown(after.get(key))) for key in keys}
    return change


def _shown(value: Any) -> Any:
    """Hide passwords, which the command of a channel may have."""
    return without_passwords(value) if isinstance(value, str) else value


class PlannedResources:
    """The resources of a file, for the previews of its jobs."""

    def __init__(self, resources: Sequence[Resource]) -> None:
        self._calendars = {each.name: each.rules for each in resources if isinstance(each, DeclaredCalendar)}
        self._pools = {each.name: each.size for each in resources if isinstance(each, DeclaredPool)}
        self._rates = {each.name: each.rate for each in resources if isinstance(each, DeclaredPool)}
        self._channels = {each.name: Channel(each.kind) for each in resources if isinstance(each, DeclaredChannel)}

    def added_to(self, state: ClusterState) -> ClusterState:
        """Return a state that has them. It shares all other tables with `state`, so use it before that changes."""
        if not (self._calendars or self._pools or self._channels):
            return state
        planned = copy.copy(state)
        planned.calendars, planned.pools = state.calendars | self._calendars, state.pools | self._pools
        planned.pool_rates = {name: rate for name, rate in (state.pool_rates | self._rates).items() if rate}
        planned.channels = self._channels | state.channels
        return planned


async def used_resources(resources: Sequence[Resource], jobs: Iterable[Job]) -> list[Resource]:
    """Return the resources that these jobs name. The alerts about the cluster belong to no job, and are left out."""
    used = {each async for job in iterate_cooperatively(jobs) for each in resources_of(job.definition)}
    found = [each for each in resources if (type(each), each.name) in used]
    return [replace(each, cluster=None) if isinstance(each, DeclaredChannel) else each for each in found]
