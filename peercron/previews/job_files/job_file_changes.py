"""Says how a job file changes each job, and refuses the jobs that cannot work."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.access.visible_state import visible_state
from peercron.core.apply.jobs.job_moves import due_moves
from peercron.core.apply.jobs.jobs import find
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Job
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
from peercron.previews.colocated_jobs import parted_job
from peercron.previews.job_files.job_file_resources import PlannedResources
from peercron.previews.job_files.revert_preview import deletion, notes_on_file_job
from peercron.previews.job_preview import PREVIEWS_MAX, preview
from peercron.previews.unworkable_jobs import problems_of_job
from peercron.system.cooperative_iteration import iterate_cooperatively, list_cooperatively
from peercron.units import counted


async def refuse_unworkable_jobs(author: Author, state: ClusterState, document: JobsDocument) -> None:
    """Raise ConfigError if a new or changed job cannot work. A problem of many jobs is named once."""
    seen, node, now_ms = _SeenState(author, state, document), author.node.status(), author.clock.wall_ms()
    found = dict[str, Problem]()
    async for number, spec in iterate_cooperatively(enumerate(document.specs)):
        present = next(filter(None, (find(state, key) for key in (spec.key, *spec.moved_from))), None)
        for each in problems_of_job(seen.now(), spec, present, node, now_ms):
            found.setdefault(each.message, Problem(f"jobs[{number}].{each.path}", each.message))
    if found:
        raise ConfigError(found.values())
    keys = {key for spec in document.specs for key in (spec.key, *spec.moved_from)}
    definitions = [spec.definition for spec in document.specs]
    owners = {each.owner for each in definitions} - {""}
    if parted := await parted_job(state, definitions, lambda job: job.key in keys or job.definition.owner in owners):
        raise ConfigError([Problem(f"jobs[{parted[0]}].{parted[1].path}", parted[1].message)])


async def job_changes(
    author: Author,
    state: ClusterState,
    document: JobsDocument,
    owned: list[Job],
    command: ApplyJobs,
    job_notes: dict[str, str],
) -> list[api.Change]:
    """Return how the file changes each job. The first PREVIEWS_MAX new or changed jobs get their preview."""
    specs, now_ms = {spec.key: spec for spec in document.specs}, author.clock.wall_ms()
    planned = {key: spec.definition for key, spec in specs.items()}
    former_keys = {new: old for old, new in due_moves(state, own_moves(state, command, planned), specs).items()}
    changes = await list_cooperatively(
        _differences(author, state, specs, former_keys, owned, now_ms, is_file=command.is_file)
    )
    seen, previews = _SeenState(author, state, document), 0
    async for change in iterate_cooperatively(each for each in changes if each["action"] != "delete"):
        spec = specs[change["job"]]
        if change["action"] != "unchanged":
            job = find(state, change.get("moved_from", spec.key))
            if (previews := previews + 1) <= PREVIEWS_MAX:
                deleted = returning_job(state, spec.definition, now_ms)
                uid = job.uid if job is not None else deleted.job.uid if deleted is not None else ""
                previewed: api.Preview = change
                previewed.update(preview(seen.now(), spec.definition, now_ms, uid, planned=planned))
            note_waiting_runs(state, job, spec, change)
        first, last = notes_on_file_job(state, spec, change, now_ms), filter(None, [job_notes.get(spec.key)])
        if notes := [*first, *change.get("notes", ()), *last]:
            change["notes"] = notes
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
