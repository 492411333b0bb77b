"""Shards: the parts of a run on several nodes. This module decides the next actions for the shards.

A run in mode `parallel` has a shard for each of its nodes. A run in mode `contend` gets a shard for each node that
contends, in the order of their `Contend` commands.

A shard is itself a `Run`. It differs from an ordinary run in three ways:

* The id of a shard consists of the id of the run (its parent), "#" and a number.
* A shard stays on its member, unless `modes.parallel.substitute` names another one. With `shards` or `for_each`, a
  shard has no member, and each of its attempts is placed like that of an ordinary run.
* The result of a shard is kept in the parent, not in the ledger.

`due_actions` returns the actions that are due for a run and its shards. They depend only on the state. `apply` carries
them out. A run that counts its shards gets the same actions from `actions_for_all` and `actions_for_shard`, which do
not examine all shards each time.
"""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import ATTEMPTS_MAX
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee, Losers, Mode, Quorum
from peercron.core.model.runs import AttemptState, Run, RunState, Shard
from peercron.core.placement.edited_jobs import lost_checks
from peercron.core.placement.eligibility import exclusion
from peercron.core.placement.failure_budget import is_over_budget, outcome_by_budget
from peercron.core.placement.modes.parallel import is_missed, shard_name, substitute, success_without
from peercron.core.queries.attempts.retries import node_awaited_until_ms
from peercron.core.queries.attempts.uncertain_attempts import is_disconnected
from peercron.core.queries.nodes.health_checks import health_problem
from peercron.core.queries.nodes.member_names_and_sessions import find_node, name_to_store
from peercron.core.reasons import coded
from peercron.core.struct_rows import as_struct

#: Value of `Run.barrier_by_ms` if the shards will never start together, because too few are left or ready.
GIVEN_UP = -1
#: Modes whose runs have shards.
SHARED = frozenset({Mode.PARALLEL, Mode.CONTEND})
#: The possible outcomes of an unsuccessful shard, worst first.
WORST = (RunState.FAILED, RunState.TIMED_OUT, RunState.LOST, RunState.CANCELLED, RunState.SKIPPED)


@as_struct
class ShardActions:
    """The actions that are due for a run's shards."""

    #: Queued shards that can start.
    start: tuple[Run, ...] = ()
    #: Queued shards that end without a further attempt: each with its outcome and the reason.
    end: tuple[tuple[Run, RunState, str], ...] = ()
    #: Queued shards that another member takes over, each with the id of that member.
    move: tuple[tuple[Run, str], ...] = ()
    #: Queued shards that wait for their own member to return, each with the time of the next check.
    wait: tuple[tuple[Run, int], ...] = ()
    #: Running shards to cancel, each with the reason.
    cancel: tuple[tuple[Run, str], ...] = ()
    #: Open the barrier, so that the waiting shards start.
    open_barrier: bool = False
    #: The barrier will never open, because too few shards can reach it.
    give_up_barrier: bool = False
    #: In mode contend: ask the nodes again which of them want to run the job, because no shard has succeeded, failed or
    #: timed out.
    ask_again: bool = False
    #: The run ends with this outcome and reason.
    outcome: tuple[RunState, str] | None = None


NO_ACTIONS = ShardActions()


def shard_id(parent_id: str, n: int) -> str:
    return f"{parent_id}#{n}"


def member_of_shard(shard: Run) -> str:
    """Return the id of the shard's own member, or else that of its last attempt. Empty: it has neither."""
    return shard.member or (shard.attempts[-1].member if shard.attempts else "")


def live_shards(state: ClusterState, run: Run) -> list[Run]:
    """Return the run's live shards, in the order of their numbers."""
    ids = [shard_id(run.id, n) for n in range(run.shards)]
    return [state.runs[each] for each in ids if each in state.runs]


def needs_leader(state: ClusterState, run_id: str) -> bool:
    """Return whether the leader must still place the run, or end the wait at its barrier."""
    run = state.runs.get(run_id)
    return run_id in state.unplaced or (run is not None and _has_closed_barrier(run))


def with_shards(state: ClusterState, run_id: str) -> list[str]:
    """Return the ids of the run and its shards."""
    shards = state.runs[run_id].shards
    return [run_id, *[shard_id(run_id, n) for n in range(shards)]] if shards else [run_id]


def barriers(state: ClusterState) -> list[str]:
    """Return the ids of the runs whose shards wait at a barrier."""
    return [run.id for run in state.runs.values() if _has_closed_barrier(run)]


def _has_closed_barrier(run: Run) -> bool:
    """Return whether the run has a barrier that is closed and can still open."""
    waits = run.state is RunState.RUNNING and not run.cancel_requested
    return run.barrier_by_ms > 0 and not run.opened_ms and not run.parent and waits


def does_work_of_slot(shard: Run, definition: Definition) -> bool:
    """Return whether the shard does the work of the whole slot (mode contend with losers = skip)."""
    return bool(shard.parent) and definition.mode is Mode.CONTEND and definition.losers is Losers.SKIP


def holder_of(state: ClusterState, run_id: str, token: int) -> str:
    """Return the id of the shard whose live attempt has this token. If the run has no such shard, return `run_id`."""
    if run_id in state.shard_counts:
        holder = state.shard_tokens.get(token, "")
        return holder if holder.partition("#")[0] == run_id else run_id
    run = state.runs.get(run_id)
    for shard in live_shards(state, run) if run is not None else ():
        if shard.live_attempt is not None and shard.live_attempt.token == token:
            return shard.id
    return run_id


def needed(quorum: Quorum, of: int) -> int:
    """Return how many of the shards must succeed.

    >>> [needed(Quorum.ALL, 5), needed(Quorum.MAJORITY, 5), needed(Quorum.ANY, 5)]
    [5, 3, 1]
    """
    return {Quorum.ALL: of, Quorum.MAJORITY: of // 2 + 1, Quorum.ANY: 1}[quorum]


def needed_at_barrier(run: Run, definition: Definition) -> int:
    """Return how many shards must reach the barrier. A retry does not repeat those that have succeeded before."""
    not_repeated = sum(shard.state is RunState.SUCCEEDED and not shard.attempts for shard in run.ended)
    return max(1, needed(definition.quorum, run.shards) - not_repeated)


def at_barrier(state: ClusterState, shard: Run) -> bool:
    """Return whether the shard's process must wait for the other shards."""
    parent = state.runs.get(shard.parent) if shard.parent else None
    return parent is not None and bool(parent.barrier_by_ms) and not parent.opened_ms


def shard_before(state: ClusterState, shard: Run) -> str:
    """Return the id of a sibling shard that must be placed before this shard, or "" if there is none.

    A shard that waits at a barrier occupies capacity on its node until all its siblings are placed. Two runs could
    deadlock if each occupied a node that the other needs. So every run places its shards in the order of member ids.
    """
    if state.level not in rules.NODE_CAPACITY or not at_barrier(state, shard):
        return ""
    others = live_shards(state, state.runs[shard.parent])
    return next((each.id for each in others if each.state is RunState.QUEUED and each.member < shard.member), "")


def due_actions(state: ClusterState, run: Run) -> ShardActions:
    """Return the actions that are due for a run and its shards. Carrying them out may make further actions due."""
    definition, live = run.definition, live_shards(state, run)
    assert definition is not None, "a run with shards has a definition"
    if run.cancel_requested:
        return _cancelled(run, live)
    if definition.mode is Mode.CONTEND:
        return _contended(state, run, definition, live)
    if live and is_over_budget(state, run):
        return _budget_spent(definition, live)
    if _has_window(definition):
        live = in_window(definition, live)  # so a node that is away only before its turn has not failed
    without_node = _without_node(state, definition, live)
    if without_node is not None:
        return without_node
    if not live:
        return ShardActions(outcome=_outcome(state, run, definition))
    if definition.order and definition.max_failures is None:
        return _in_order(state, run, definition, live)
    if definition.sync and not run.opened_ms:
        return _before_barrier(state, run, definition, live)
    return ShardActions(start=_queued(live))


def actions_for_shard(state: ClusterState, shard: Run) -> ShardActions:
    """Return the action that is due for one queued shard whose turn has come, in a run that counts its shards."""
    run, definition = state.runs[shard.parent], shard.definition
    assert definition is not None, "a shard has a definition from its creation on"
    if is_over_budget(state, run):
        return _budget_spent(definition, (shard,))
    return _without_node(state, definition, (shard,)) or ShardActions(start=(shard,))


def actions_for_all(state: ClusterState, run: Run) -> ShardActions:
    """Return the actions of a run that counts its shards, if it has just been cancelled, stopped or completed."""
    definition, counts = run.definition, state.shard_counts[run.id]
    assert definition is not None, "a run with shards has a definition"
    if len(run.ended) == run.shards:
        return _cancelled(run, ()) if run.cancel_requested else ShardActions(outcome=_outcome(state, run, definition))
    if run.cancel_requested and not counts.cancelled:
        return _cancelled(run, live_shards(state, run))
    if not counts.stopped and is_over_budget(state, run):
        return _budget_spent(definition, live_shards(state, run))
    return NO_ACTIONS


def _budget_spent(definition: Definition, live: Sequence[Run]) -> ShardActions:
    reason = coded("budget_spent", str(definition.max_failures))
    return ShardActions(end=tuple([(shard, _outcome_so_far(shard), reason) for shard in _queued(live)]))


def in_window(definition: Definition, live: list[Run]) -> list[Run]:
    """Return the live shards of a parallel run whose turn has come.

    A shard keeps its place in the window until it ends, also while it waits for room or for a retry.
    """
    if definition.order:
        return live[:1]
    return live[: definition.concurrency.per_job or None] if _has_window(definition) else live


def _has_window(definition: Definition) -> bool:
    """Return whether the shards take their turns by number. Otherwise all of them compete for `per_job`."""
    return definition.max_failures is not None or bool(definition.has_numbered_shards or definition.workers)


def _outcome_so_far(shard: Run) -> RunState:
    """Return the outcome of a queued shard that gets no further attempt."""
    if not shard.attempts:
        return RunState.SKIPPED
    last = shard.attempts[-1].state
    return RunState(last.value) if last in {AttemptState.FAILED, AttemptState.TIMED_OUT} else RunState.LOST


def _cancelled(run: Run, live: Sequence[Run]) -> ShardActions:
    if not live:
        return ShardActions(outcome=(RunState.CANCELLED, run.reason))
    return ShardActions(
        end=_each_with(_queued(live), RunState.CANCELLED, run.reason), cancel=_running(live, run.reason)
    )


def _without_node(state: ClusterState, definition: Definition, live: Sequence[Run]) -> ShardActions | None:
    """Return the actions for queued shards whose nodes cannot run them, or None if there is no such shard.

    Each of these shards moves to another node, waits for its own node to return, or ends. Shards that are still in
    their pause before a retry are ignored.
    """
    ends: list[tuple[Run, RunState, str]] = []
    for shard in _queued(live):
        if not shard.member or (state.level in rules.SHARD_TAKEOVER and state.now_ms < shard.not_before_ms):
            continue
        if reason := shard_problem(state, definition, shard):
            if other := substitute_for(state, shard):
                return ShardActions(move=((shard, other),))
            until_ms = node_awaited_until_ms(shard, state.now_ms) if state.level in rules.SHARD_TAKEOVER else 0
            if until_ms:
                return ShardActions(wait=((shard, until_ms),))
            ends.append((shard, _outcome_without_node(state, definition, shard), reason))
    return ShardActions(end=tuple(ends)) if ends else None


def _outcome_without_node(state: ClusterState, definition: Definition, shard: Run) -> RunState:
    """Return the outcome of a shard that its node cannot run.

    With a failure budget, a worker that a new run would leave out is also left out when its turn comes.
    """
    if not definition.workers or definition.max_failures is None or definition.count or shard.attempts:
        return RunState.LOST
    worker = state.workers.get(shard.member)
    return RunState.LOST if worker is not None and is_missed(state, definition, worker) else RunState.SKIPPED


def substitute_for(state: ClusterState, shard: Run) -> str:
    """Return the id of the member that takes the shard over, or "" if there is none; see `substitute`."""
    definition = shard.definition
    assert definition is not None, "a shard has a definition from its creation on"
    job = state.jobs.get(shard.job_uid)
    if not definition.count or shard.stays_on or (job is not None and lost_checks(state, job, shard)):
        return ""
    return substitute(state, definition, shard, members_of(state, state.runs[shard.parent]))


def members_of(state: ClusterState, run: Run) -> set[str]:
    """Return the ids of the members that have or had a shard of the run."""
    return {shard.member for shard in run.ended} | {shard.member for shard in live_shards(state, run)}


def shard_problem(state: ClusterState, definition: Definition, shard: Run) -> str:
    """Return why the shard's member cannot run the shard, or "" if it can."""
    member = find_node(state, shard.member)
    if member is None:
        return coded("shard_node_removed")
    reason = exclusion(state, definition, member) or health_problem(state, definition, member)
    return coded("node_says", member.info.name, reason) if reason else ""


def _in_order(state: ClusterState, run: Run, definition: Definition, live: Sequence[Run]) -> ShardActions:
    """Run one shard after another. The first that does not succeed ends the sequence, unless quorum = any."""
    failed = next((shard for shard in run.ended if shard.state is not RunState.SUCCEEDED), None)
    if failed is not None and definition.quorum is not Quorum.ANY:
        reason = coded("order_stopped", name_to_store(state, failed.member), failed.state.value)
        return ShardActions(end=_each_with(_queued(live), RunState.SKIPPED, reason))
    return ShardActions() if len(_queued(live)) < len(live) else ShardActions(start=(live[0],))


def _before_barrier(state: ClusterState, run: Run, definition: Definition, live: Sequence[Run]) -> ShardActions:
    """Open the barrier when all remaining shards are ready. At the timeout, open it for the shards that are ready.

    If too few shards remain for the quorum, or too few are ready at the timeout, the barrier never opens, and all
    shards end.
    """
    quorum_size = needed_at_barrier(run, definition)
    ready = [shard for shard in live if _is_ready(state, shard)]
    late = [shard for shard in live if shard not in ready]
    overdue = state.now_ms >= run.barrier_by_ms
    if len(live) < quorum_size or (overdue and len(ready) < quorum_size):
        reason = coded("barrier_too_few_left" if len(live) < quorum_size else "barrier_too_few_ready")
        return ShardActions(
            end=_each_with(_queued(live), RunState.CANCELLED, reason),
            cancel=_running(live, reason),
            give_up_barrier=True,
        )
    if not late:
        return ShardActions(open_barrier=True)
    if overdue:
        reason = coded("barrier_late")
        return ShardActions(
            end=_each_with(_queued(late), RunState.LOST, reason), cancel=_running(late, reason), open_barrier=True
        )
    return ShardActions(start=_queued(live))


def _is_ready(state: ClusterState, shard: Run) -> bool:
    attempt = shard.live_attempt
    if attempt is None or attempt.state is not AttemptState.READY:
        return False
    return state.level not in rules.PATIENCE or not is_disconnected(state, attempt)


def _outcome(state: ClusterState, run: Run, definition: Definition) -> tuple[RunState, str]:
    if definition.max_failures is not None:
        return outcome_by_budget(state, run, definition.max_failures)
    quorum_size, done = needed(definition.quorum, run.shards), _count(run, RunState.SUCCEEDED)
    quorum = definition.quorum.value
    if done >= quorum_size:
        reached = "" if done == run.shards else coded("quorum_reached", done, run.shards, quorum)
        return RunState.SUCCEEDED, success_without(run, done) if run.absent else reached
    worst = next(outcome for outcome in WORST if _count(run, outcome))
    first = next(shard for shard in run.ended if shard.state is worst)
    if worst is RunState.CANCELLED and run.barrier_by_ms == GIVEN_UP:
        worst = RunState.TIMED_OUT  # the shards were cancelled because the barrier never opened
    if run.elements and quorum_size == run.shards:
        return worst, _reason_of_parts(shard_name(state, run, first), first, _count(run, first.state) - 1)
    missed = (done, run.shards, quorum_size, quorum, shard_name(state, run, first), first.state.value)
    if first.reason:
        return worst, coded("quorum_missed_because", *missed, first.reason)
    return worst, coded("quorum_missed", *missed)


def _reason_of_parts(name: str, first: Shard, more: int) -> str:
    """Name the first part that has not succeeded. `more`: how many others have its outcome."""
    outcome, why = first.state.value.replace("_", " "), first.reason
    if more:
        return (
            coded("parts_ended_because", name, outcome, more, why) if why else coded("parts_ended", name, outcome, more)
        )
    return coded("part_ended_because", name, outcome, why) if why else coded("part_ended", name, outcome)


def _contended(state: ClusterState, run: Run, definition: Definition, live: Sequence[Run]) -> ShardActions:
    """Run one shard at a time, in the order in which the nodes contended."""
    winner = next((shard for shard in run.ended if shard.state is RunState.SUCCEEDED), None)
    over = _why_over(state, run, definition, winner)
    if over:
        return (
            ShardActions(end=_each_with(_queued(live), RunState.SKIPPED, over))
            if live
            else _contest_outcome(run, winner)
        )
    if len(_queued(live)) < len(live):
        return ShardActions()
    if live:
        reason = shard_problem(state, definition, live[0])
        return ShardActions(end=((live[0], RunState.LOST, reason),)) if reason else ShardActions(start=(live[0],))
    if state.contests.get(run.id):
        return ShardActions()  # nodes that were asked can still answer
    done = _count(run, RunState.SUCCEEDED, RunState.FAILED, RunState.TIMED_OUT) or _refused_by_all(run)
    if not done and run.shards < ATTEMPTS_MAX and definition.guarantee is not Guarantee.AT_MOST_ONCE:
        return ShardActions(ask_again=True)
    return _contest_outcome(run, winner)


def _why_over(state: ClusterState, run: Run, definition: Definition, winner: Shard | None) -> str:
    """Return why no further shard may run in mode contend, or "" if the next shard may run."""
    if definition.losers is Losers.WAIT:
        return ""
    if winner is not None:
        return coded("contest_won", name_to_store(state, winner.member))
    if run.stays_on and any(shard.member == run.stays_on for shard in run.ended):
        return coded("contest_filled_disk", name_to_store(state, run.stays_on))
    started = next((shard for shard in run.ended if any(attempt.started_ms for attempt in shard.attempts)), None)
    if definition.guarantee is Guarantee.AT_MOST_ONCE and started is not None:
        return coded("contest_started", name_to_store(state, started.member))
    return ""


def _refused_by_all(run: Run) -> bool:
    """Return whether every node that contended has refused the run. If so, it would not help to ask the nodes again."""
    return bool(run.ended) and all(
        shard.attempts and shard.attempts[-1].state is AttemptState.REFUSED for shard in run.ended
    )


def _contest_outcome(run: Run, winner: Shard | None) -> ShardActions:
    """Return the outcome of a run in mode contend. It is LOST only if no shard succeeded, failed or timed out."""
    failed = [shard for shard in run.ended if shard.state in {RunState.FAILED, RunState.TIMED_OUT}]
    skipping = run.definition is not None and run.definition.losers is Losers.SKIP
    if winner is not None and (skipping or not failed):
        reason = success_without(run, _count(run, RunState.SUCCEEDED)) if run.absent else ""
        return ShardActions(outcome=(RunState.SUCCEEDED, reason))
    if failed:
        return ShardActions(outcome=(failed[0].state, failed[0].reason))
    lost = run.ended[-1] if run.ended else None
    return ShardActions(outcome=(RunState.LOST, lost.reason if lost else coded("contest_empty")))


def _queued(live: Sequence[Run]) -> tuple[Run, ...]:
    return tuple([shard for shard in live if shard.state is RunState.QUEUED])


def _running(live: Sequence[Run], reason: str) -> tuple[tuple[Run, str], ...]:
    return tuple([(shard, reason) for shard in live if shard.state is RunState.RUNNING and not shard.cancel_requested])


def _each_with(queued: Sequence[Run], outcome: RunState, reason: str) -> tuple[tuple[Run, RunState, str], ...]:
    return tuple([(shard, outcome, reason) for shard in queued])


def _count(run: Run, *states: RunState) -> int:
    return sum(shard.state in states for shard in run.ended)
