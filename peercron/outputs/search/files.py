"""Searches the files of this node, and lists what they cover."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from fnmatch import fnmatchcase
from itertools import chain, islice
from typing import TypedDict

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.runs.lookups import find_entry
from peercron.core.queries.runs.run_finder import RunFinder
from peercron.execution.outputs.missing_files import why_incomplete
from peercron.execution.outputs.retention import ANY_JOB, read_removals
from peercron.execution.process_attempts import file_stem
from peercron.first_use import dataclass
from peercron.formats.api.history import FoundLine
from peercron.node.port import NodePort
from peercron.outputs.search.kept_outputs import Match, find_text
from peercron.views.json_rows import instant


@dataclass(frozen=True, slots=True)
class Sought:
    """The question of one search."""

    text: str
    since_ms: int
    #: The pattern of the jobs.
    jobs: str
    #: The search stops at this many lines.
    lines_max: int
    state: ClusterState
    #: Uid -> key of the jobs that only the history knows.
    former_keys: Mapping[str, str]
    #: The namespaces that the sender may read. None: all.
    namespaces: frozenset[str] | None

    def job_of(self, run_id: str) -> str:
        """Return the key of a job, given its uid or the id of one of its runs. Empty: it is unknown."""
        uid = run_id.partition("/")[0]
        job = self.state.jobs.get(uid)
        return job.key if job is not None else self.state.deleted_jobs.get(uid) or self.former_keys.get(uid, "")

    def selects(self, run_id: str) -> bool:
        key = self.job_of(run_id)
        if self.namespaces is not None and key.partition("/")[0] not in self.namespaces:
            return False
        return fnmatchcase(key, self.jobs) or fnmatchcase(key.partition("/")[2], self.jobs)


class Coverage(TypedDict):
    """The files that a member has searched. It sends them to the node that has asked."""

    #: The fields of each `Searched`.
    outputs: list[tuple[str, int, int, str]]
    #: Uid of a job -> time of its newest removed output, if that lies in the period.
    removed_ms: dict[str, int]
    #: Run id and token of the outputs that were last written before the period.
    earlier: list[tuple[str, int]]
    #: Run id and token of the live attempts whose files may lack something, and why.
    incomplete: list[tuple[str, int, str]]


def live_attempts(node: NodePort) -> set[tuple[str, int]]:
    """Return run id and token of the attempts that live on this node, according to the node or to the state."""
    state = node.state
    live = ((run.id, attempt) for run in state.runs.values() if (attempt := run.live_attempt) is not None)
    return {
        *node.live_attempts(),
        *((id_, each.token) for id_, each in live if name_of(state, each.member) == node.name),
    }


def search_files(
    node: NodePort, sought: Sought, live: Collection[tuple[str, int]], damaged: Callable[[str], None]
) -> tuple[list[FoundLine], Coverage]:
    """Search the outputs of this node's attempts, and the copies that it keeps. Call this in a thread.

    A copy is searched only if the node that ran the attempt is offline, unknown or a worker. `damaged` gets the name of
    each output that is.
    """
    state, runs, settings = node.state, RunFinder(), node.settings
    own, copies = settings.data_dir / "output", settings.data_dir / "output-copies"
    coverage = Coverage(outputs=[], removed_ms={}, earlier=[], incomplete=[])

    def is_wanted(run_id: str, _: int) -> bool:
        return sought.selects(run_id)

    def is_lost(run_id: str, token: int) -> bool:
        if not sought.selects(run_id):
            return False
        member = state.members.get(_member_of(state, runs.find(state, run_id), run_id, token))
        return member is None or not member.open

    text, since_s, searched = sought.text, sought.since_ms / 1_000, coverage["outputs"].append
    earlier = coverage["earlier"].append
    found = chain(
        ((match, node.name) for match in find_text(own, text, since_s, is_wanted, damaged, searched, earlier=earlier)),
        ((match, "") for match in find_text(copies, text, since_s, is_lost, damaged, searched, earlier=earlier)),
    )
    lines = []
    for match, ran_on in islice(found, sought.lines_max):
        member = _member_of(state, run := runs.find(state, match.run_id), match.run_id, match.token)
        lines.append(line_view(sought, run, match, name_of(state, member) if member else ran_on))
    for uid, removal in sorted([*read_removals(own).items(), *read_removals(copies).items()]):
        if removal.written_ms >= sought.since_ms and (uid == ANY_JOB or sought.selects(uid)):
            coverage["removed_ms"][uid] = removal.written_ms
    for run_id, token in sorted(live):
        if sought.selects(run_id) and (why := why_incomplete(own / f"{file_stem(run_id, token)}.log")):
            coverage["incomplete"].append((run_id, token, why))
    return lines, coverage


def line_view(sought: Sought, run: Run | None, match: Match, node: str) -> FoundLine:
    slot = match.run_id.rpartition("/")[2].partition("#")[0]
    slot_ms = run.slot_ms if run is not None else int(slot) if slot.isdecimal() else None
    return {
        "job": sought.job_of(match.run_id),
        "run": match.run_id,
        "scheduled_for": instant(slot_ms) or "",
        "node": node,
        "line": match.line,
        "token": match.token,
    }


def _member_of(state: ClusterState, run: Run | None, run_id: str, token: int) -> str:
    """Return the id of the member that ran an attempt, or "" if the state no longer records it."""
    if run is not None:
        return next((attempt.member for attempt in run.tries if attempt.token == token), "")
    entry = find_entry(state, run_id)
    return entry.member if entry is not None and entry.token == token else ""
