"""Sums up the shards of a run: counts by state, and failures grouped by equal error line."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Attempt, Run, RunState
from peercron.core.placement.failure_budget import failures_allowed
from peercron.core.placement.shard_actions import live_shards, member_of_shard
from peercron.core.queries.attempts.uncertain_attempts import is_disconnected, late_result
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.reasons import parts_of, words
from peercron.views.name_lists import NAMES_SHOWN
from peercron.views.runs.error_lines import error_line

if TYPE_CHECKING:
    from peercron.formats.api.runs import NodesWithReason, ShardFailures, ShardSummary

#: A summary has at most this many groups of failures, and as many groups of left-out nodes: the largest ones.
GROUPS_MAX: Final = 10
ERROR_CHARS_MAX: Final = 200
FAILED_STATES: Final = frozenset({RunState.FAILED, RunState.TIMED_OUT, RunState.LOST})
#: Stands for the name of the shard's own node in an error line that several nodes share.
OWN_NODE: Final = "<node>"
#: A shorter name is too often an ordinary word of the error line.
_REPLACED_NAME_LENGTH_MIN: Final = 4
#: Reasons that name the node or its session -> the words that all nodes share.
_SHARED_WORDS: Final = {
    "session_expired": "the node went offline during the attempt",
    "session_replaced": "the node was restarted during the attempt",
    "lost_after_over": "the node did not return within lost_after",
}


class ShardRow(NamedTuple):
    """The facts that live and ended shards have in common."""

    n: int
    member: str
    state: RunState
    reason: str
    attempts: tuple[Attempt, ...]


def shard_rows(state: ClusterState, run: Run) -> list[ShardRow]:
    """Return all shards of a run, in the order of their numbers."""
    rows = [ShardRow(each.n, each.member, each.state, each.reason, each.attempts) for each in run.ended]
    if run.finished_ms is None:
        live = live_shards(state, run)
        rows += [ShardRow(each.shard, member_of_shard(each), each.state, each.reason, each.attempts) for each in live]
    return sorted(rows, key=lambda row: row.n)


def is_cut_off(state: ClusterState, row: ShardRow) -> bool:
    """Return whether the shard has a disconnected attempt."""
    return row.state is RunState.RUNNING and bool(row.attempts) and is_disconnected(state, row.attempts[-1])


def with_late_result(reason: str, attempts: Sequence[Attempt]) -> str:
    """Return the sentence of a run or a shard, followed by the result that its lost attempt has reported later."""
    note = late_result(attempts)
    return "; ".join(filter(None, (reason, words(note)))) if note else reason


def shard_summary(
    state: ClusterState, run: Run, rows: Sequence[ShardRow], redact: Callable[[str], str] = str
) -> ShardSummary:
    """Return the summary of a run with these shards. `redact` is applied to each output before it is quoted."""
    states = Counter(row.state for row in rows)
    failures = _failures(state, run, [row for row in rows if row.state in FAILED_STATES], redact)
    budget = run.definition.max_failures if run.definition is not None else None
    return {
        "total": len(rows),
        "states": {each.value: states[each] for each in RunState if states[each]},
        "attempts": sum(len(row.attempts) for row in rows),
        "disconnected": sum(is_cut_off(state, row) for row in rows),
        "failures_allowed": failures_allowed(budget, run.shards) if budget is not None else None,
        "failures": failures,
        "left_out": len(run.absent),
        "left_out_reasons": nodes_by_reason(run.absent),
    }


def nodes_by_reason(nodes: Iterable[tuple[str, str]]) -> list[NodesWithReason]:
    """Group pairs of a name and a reason code by the reason, the largest group first. At most GROUPS_MAX are kept."""
    groups: dict[str, list[str]] = {}
    for name, reason in nodes:
        groups.setdefault(reason, []).append(name)
    largest = sorted(groups.items(), key=lambda group: -len(group[1]))[:GROUPS_MAX]
    return [{"reason": words(reason), "count": len(names), "nodes": names[:NAMES_SHOWN]} for reason, names in largest]


def _failures(
    state: ClusterState, run: Run, failed: Sequence[ShardRow], redact: Callable[[str], str]
) -> list[ShardFailures]:
    groups: dict[tuple[RunState, str, str], ShardFailures] = {}
    named: set[tuple[tuple[RunState, str, str], str]] = set()
    sentences = {reason: _shared_words(reason) for reason in {row.reason for row in failed}}
    for row in failed:
        node, tail = name_of(state, row.member), row.attempts[-1].output_tail if row.attempts else ""
        line = error_line(redact(tail), ERROR_CHARS_MAX).text if tail else ""
        shared = _without_name(line, node)
        reason = with_late_result(sentences[row.reason], row.attempts)
        key = (row.state, reason, shared)
        if (group := groups.get(key)) is not None:
            group["error"] = shared if line != group["error"] else line
        else:
            group = groups[key] = {
                "state": row.state.value,
                "reason": reason,
                "error": line,
                "count": 0,
                "nodes": [],
                "node_count": 0,
                "example": f"{run.id}#{row.n}",
            }
        group["count"] += 1
        if run.elements and group["count"] <= NAMES_SHOWN:
            group.setdefault("elements", []).append(run.elements[row.n])
        if node and (key, node) not in named:
            named.add((key, node))
            group["node_count"] += 1
            group["nodes"] += [node] * (len(group["nodes"]) < NAMES_SHOWN)
    # Most failures of a large run have no output in the state, so the groups with an error line tell more.
    largest = sorted(groups.values(), key=lambda group: -group["count"])[:GROUPS_MAX]
    return sorted(largest, key=lambda group: not group["error"])


def _shared_words(reason: str) -> str:
    """Return the sentence of a shard's reason without the name of its node."""
    code, *arguments = parts_of(reason) or [""]
    return _SHARED_WORDS.get(code) or words(arguments[1] if code == "node_says" else reason)


def _without_name(line: str, node: str) -> str:
    if len(node) < _REPLACED_NAME_LENGTH_MIN or node not in line:
        return line
    return re.sub(rf"(?<![\w-]){re.escape(node)}(?![\w-])", OWN_NODE, line)
