"""Says how a job file changes each job, with the notes that `plan` and `apply` give."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from peercron.access.visible_state import visible_state
from peercron.core.apply.jobs.job_moves import due_moves
from peercron.core.apply.jobs.jobs import find
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Job
from peercron.core.model.triggers import AtTrigger
from peercron.core.names import short_name
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.jobs.owners import own_moves
from peercron.core.queries.jobs.revisions import waiting_on_own_revision
from peercron.core.queries.jobs.statuses import is_exported_as_paused_by_hand, pause_after, pause_after_file, pause_of
from peercron.errors import ConfigError, Problem
from peercron.formats.api import jobs_toml as api
from peercron.formats.jobspec.hidden_values import hidden_pair
from peercron.formats.jobspec.parse import JobsDocument, JobSpec
from peercron.formats.jobspec.render import render_job
from peercron.formats.jobspec.statuses import render_status
from peercron.previews.authors import Author
from peercron.previews.inheritance_preview import Inheritance
from peercron.previews.job_files.job_file_resources import (
    PlannedResources,
)
from peercron.previews.job_files.rename_preview import probable_renames
from peercron.previews.job_files.revert_preview import deletion, notes_on_file_job, owners_of_deleted_jobs
from peercron.previews.job_preview import (
    PREVIEWS_MAX,
    has_slots_to_search,
    notes_on_change,
    notes_on_obstacles,
    schedule_view,
)
from peercron.previews.job_users import notes_on_user
from peercron.system.cooperative_iteration import iterate_cooperatively, list_cooperatively
from peercron.units import counted

#: The slots of at most this many jobs of a file are searched for notes. One search may take 15 ms, and clients wait.
SEARCHES_MAX: Final = 200


def _pruned_owners(document: JobsDocument, prune: bool) -> set[str]:
    return {document.owner, *document.more_owners} if prune else set()


async def _notes_on_renames(
    state: ClusterState, document: JobsDocument, changes: list[api.Change], prune: bool
) -> dict[str, str]:
    """Return a note for each new job that is probably a renamed one. Raises ConfigError if the file predates a move."""
    created = {change["job"] for change in changes if change["action"] == "create"}
    new = {spec.key: spec.definition for spec in document.specs if spec.key in created}
    kept = {key for spec in document.specs for key in (spec.key, *spec.moved_from)}
    steps = probable_renames(state, new, kept, _pruned_owners(document, prune))
    renames = [each async for each in iterate_cooperatively(steps) if each is not None]
    if outdated := {each.key: each.text for each in renames if each.is_outdated}:
        keys = enumerate(spec.key for spec in document.specs)
        raise ConfigError([Problem(f"jobs[{n}].name", outdated[key]) for n, key in keys if key in outdated])
    return {each.key: each.text for each in renames}


async def job_changes(
    author: Author,
    state: ClusterState,
    document: JobsDocument,
    owned: list[Job],
    command: ApplyJobs,
    job_notes: dict[str, str],
) -> list[api.Change]:
    """Return how the file changes each job. An unchanged job gets only the notes on keys that have no effect."""
    specs, now_ms = {spec.key: spec for spec in document.specs}, author.clock.wall_ms()
    planned = {key: spec.definition for key, spec in specs.items()}
    former_keys = {new: old for old, new in due_moves(state, own_moves(state, command, planned), specs).items()}
    changes = await list_cooperatively(
        _differences(author, state, specs, former_keys, owned, now_ms, is_file=command.is_file)
    )
    renames = await _notes_on_renames(author.visible_state, document, changes, command.prune_owner is not None)
    changed = [change for change in changes if change["action"] in ("create", "update")]
    seen = _SeenState(author, state, document)
    await _preview_changes(state, seen, specs, changed, now_ms)
    async for change in iterate_cooperatively(each for each in changes if each["action"] == "unchanged"):
        _add_notes(change, notes_on_obstacles(seen.now(), planned[change["job"]], now_ms))
    await _note_defaults(author, state, document, changes)
    node = author.node.status()
    async for change in iterate_cooperatively(each for each in changes if each["action"] != "delete"):
        is_changed = change["action"] != "unchanged"
        _add_notes(change, notes_on_user(planned[change["job"]], node, only_known=not is_changed))
        if is_changed:
            note_waiting_runs(state, find(state, change["job"]), specs[change["job"]], change)
    former_owners = owners_of_deleted_jobs(state, now_ms)
    async for change in iterate_cooperatively(changes):
        spec = specs.get(change["job"])
        if note := job_notes.get(change["job"]):
            _add_notes(change, [note])
        if (
            spec is not None
            and command.is_file
            and (notes := list(notes_on_file_job(state, spec, change, former_owners, now_ms)))
        ):
            change["notes"] = [*notes, *change.get("notes", ())]
        if change["job"] in renames:
            _add_notes(change, [renames[change["job"]]])
    return changes


class _SeenState:
    """The state as the sender of a file sees it, with the calendars, pools and channels of the file."""

    def __init__(self, author: Author, state: ClusterState, document: JobsDocument) -> None:
        self._state, self._rights, self._resources = state, author.rights, PlannedResources(document.resources)
        self._index, self._seen = -1, state

    def now(self) -> ClusterState:
        """Return the state for this turn of the event loop."""
        if self._index != self._state.index:
            self._index = self._state.index
            self._seen = visible_state(self._resources.added_to(self._state), self._rights)
        return self._seen


async def _preview_changes(
    state: ClusterState, seen: _SeenState, specs: dict[str, JobSpec], changed: list[api.Change], now_ms: int
) -> None:
    """Add the notes on the definitions of new and changed jobs. The first PREVIEWS_MAX also get their schedule."""
    planned, searches, unexamined = {key: spec.definition for key, spec in specs.items()}, 0, list[api.Change]()
    async for place, change in iterate_cooperatively(enumerate(changed)):
        spec = specs[change["job"]]
        uid = state.job_uids.get(change.get("moved_from", spec.key), "")
        if not uid and (deleted := returning_job(state, spec.definition, now_ms)) is not None:
            uid = deleted.job.uid
        if place < PREVIEWS_MAX:
            previewed: api.Preview = change
            previewed.update(schedule_view(seen.now(), spec.definition, now_ms, uid))
        needs_search = has_slots_to_search(state, spec.definition, uid)
        searches += needs_search
        if is_unexamined := needs_search and searches > SEARCHES_MAX:
            unexamined.append(change)
        new = not uid and _may_run_late(spec)
        notes = notes_on_change(
            seen.now(), spec.definition, now_ms, uid, new=new, planned=planned, searches_slots=not is_unexamined
        )
        _add_notes(change, notes)
    if unexamined:
        later = f" and of {counted(len(unexamined) - 1, 'later one')}" if unexamined[1:] else ""
        why = f"one change checks `expect.success`, joins and edited schedules for {SEARCHES_MAX} jobs"
        _add_notes(unexamined[0], [f"the slots of this job{later} were not examined: {why}"])


def _add_notes(change: api.Change, notes: Iterable[str]) -> None:
    if added := list(notes):
        change["notes"] = [*change.get("notes", ()), *added]


async def _note_defaults(
    author: Author, state: ClusterState, document: JobsDocument, changes: list[api.Change]
) -> None:
    """Add the notes on inherited params. Unchanged jobs get them too."""
    planned = {spec.key: spec.definition for spec in document.specs}
    inheritance = Inheritance(visible_state(state, author.rights), planned)
    async for change in iterate_cooperatively(each for each in changes if each["job"] in planned):
        _add_notes(change, inheritance.notes(planned[change["job"]]))


async def notes_of_lost_answer(
    author: Author,
    state: ClusterState,
    document: JobsDocument,
    changes: list[api.Change],
    of_resources: list[api.ResourceChange],
) -> list[str]:
    """Return the notes for a repeated `apply`, which lists no changes. Each begins with the name of its subject.

    The first try may have changed any job, so each one gets the notes of a changed job.
    """
    planned, now_ms = {spec.key: spec.definition for spec in document.specs}, author.clock.wall_ms()
    found = [f"{each['kind']} {each['name']}: {note}" for each in of_resources for note in each.get("notes", ())]
    seen = _SeenState(author, state, document)
    async for change in iterate_cooperatively(changes):
        key, notes = change["job"], change.get("notes", [])
        if change["action"] == "unchanged":
            more = notes_on_change(
                seen.now(), planned[key], now_ms, "", new=False, planned=planned, searches_slots=False
            )
            notes = [*more, *notes]
        found += [f"{short_name(key)}: {note}" for note in dict.fromkeys(notes)]
    return found


def _may_run_late(spec: JobSpec) -> bool:
    """Return whether a new job may still run a past slot: False if its only slot is done, or lies in a pause."""
    status, trigger = spec.status or JobStatus(), spec.definition.trigger
    is_paused = status.pause is not None and isinstance(trigger, AtTrigger) and trigger.at_ms <= status.pause.end_ms
    return not (status.is_done or is_paused)


def note_waiting_runs(state: ClusterState, job: Job | None, spec: JobSpec, change: api.Change) -> None:
    """Add to the change how many waiting runs it does not reach, because they have begun with another task."""
    if job is None or not (count := waiting_on_own_revision(state, job, spec.definition)):
        return
    keep = "keeps the task and the hosts with which it" if count == 1 else "keep the task and the hosts with which they"
    note = f"{counted(count, 'waiting run')} {keep} began; `peercron run cancel` ends a run"
    change["waiting_runs"], change["notes"] = count, [*change.get("notes", ()), note]


def _differences(
    author: Author,
    state: ClusterState,
    specs: dict[str, JobSpec],
    former_keys: dict[str, str],
    owned: list[Job],
    now_ms: int,
    *,
    is_file: bool,
) -> Iterator[api.Change]:
    """Yield the change of each job in `specs`, and delete the other jobs in `owned`. `former_keys` is by new key."""
    for key, spec in specs.items():
        job = find(state, former_keys.get(key, key))
        if job is None:
            returns = returning_job(state, spec.definition, now_ms, is_file=is_file) is not None
            yield {"job": key, "action": "create", "returns": True} if returns else {"job": key, "action": "create"}
            continue
        change = difference(author, job, spec, now_ms, is_file=is_file)
        if job.key != key:
            change["moved_from"] = job.key
        yield change
    moved = set(former_keys.values())
    for job in owned:
        if job.key not in specs and job.key not in moved:
            yield deletion(state, job)


def difference(author: Author, job: Job, spec: JobSpec, now_ms: int, *, is_file: bool = False) -> api.Change:
    """Return how `spec` changes an existing job: the action, and the old and new value of each changed key.

    A value is None if the key is missing.
    """
    given = spec.status.pause if spec.status is not None else None
    pause = pause_after(job, given, now_ms) if given is not None else None
    paused = job.paused if spec.paused is None or (given is not None and pause is None) else spec.paused
    if is_file:
        pause = pause_after_file(job, spec.paused, spec.status, now_ms)
        paused = pause is not None
    before, after = render_job(job.definition, paused=job.paused), render_job(spec.definition, paused=paused)
    if author.rights.hides_values(job.definition.namespace):
        before, after = hidden_pair(before, after)
    if pause is not None:
        was_by_hand = is_file and is_exported_as_paused_by_hand(job)
        is_by_hand = was_by_hand or (is_file and spec.status is not None and spec.status.is_paused_by_hand)
        before |= render_status(JobStatus(pause_of(job), is_paused_by_hand=was_by_hand))
        after |= render_status(JobStatus(pause, is_paused_by_hand=is_by_hand))
    keys = sorted(key for key in before | after if before.get(key) != after.get(key))
    fields = {key: (before.get(key), after.get(key)) for key in keys}
    return (
        {"job": spec.key, "action": "update", "fields": fields} if fields else {"job": spec.key, "action": "unchanged"}
    )
