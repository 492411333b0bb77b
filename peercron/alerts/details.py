"""The details of a notice that a person needs to act: the time and the limit, the error, and where to read on."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import field, replace
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from peercron.access.sight import sight_of
from peercron.alerts.wording import OVER, local_time, sentence
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import OF_GROUPS, OF_JOBS, OF_NODES, OF_QUEUES, Notice, OpenAlert, ProblemKind
from peercron.core.model.flows import ALONE
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.jobs import Job
from peercron.core.model.runs import LIVE_RUN_STATES, Run, RunState
from peercron.core.names import short_name
from peercron.core.queries.alerts.expectations import duration_of_flow, expected_start_ms
from peercron.core.queries.attempts.uncertain_attempts import disconnected_on
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.nodes.workers import workers_of
from peercron.core.queries.runs.lookups import find_run
from peercron.core.queries.runs.packed_runs import has_outcome, unpack_entry
from peercron.core.reasons import parts_of
from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass
from peercron.system.redaction.credentials import without_run_tokens
from peercron.system.text.control_characters import printable
from peercron.system.text.error_lines import ErrorLine
from peercron.units import counted, format_duration, span
from peercron.views.name_lists import NAMES_SHOWN, first_names
from peercron.views.problems.advice import look_at_error_output, repair_of_alert, with_unrepaired_flows
from peercron.views.problems.repair_texts import repair_text
from peercron.views.problems.repairs import AskAdministrator, Look, SuggestedRepair, repair_view
from peercron.views.runs.disconnected_attempts import confirm_down_advice, earliest_move_ms
from peercron.views.runs.error_lines import error_line
from peercron.views.runs.history import nodes_in_words, row_of_run
from peercron.views.runs.shard_lines import SHARDS_TOLD_MAX, counts_line, group_lines
from peercron.views.runs.shard_summaries import ERROR_CHARS_MAX, shard_rows, shard_summary
from peercron.views.runs.waiting_runs import present_reason
from peercron.views.workers.workers import fault_lines, missed_workers

#: A message quotes at most this many lines of the output of a failed run.
OUTPUT_LINES: Final = 20
#: A message lists at most this many runs that may still be alive on a lost node.
DISCONNECTED_MAX: Final = 20
_OF_FLOWS: Final = frozenset({ProblemKind.FLOW, ProblemKind.FLOW_LATE, ProblemKind.UNFINISHED})
#: The cause of these problems is in a run that has ended. So a message points there, whatever the repair is now.
_OF_ENDED_RUNS: Final = frozenset({ProblemKind.FAILED, ProblemKind.FLOW, ProblemKind.UNFINISHED})


@dataclass(frozen=True, slots=True)
class Context:
    """All that a message needs besides the replicated state."""

    #: The node's setting. Empty: messages have no links.
    dashboard_url: str = ""
    #: When the message is written. 0: the time of the state.
    now_ms: int = 0
    #: Runs that the notices name and that the state has dropped, by id.
    old_runs: Mapping[str, HistoryRow] = field(default_factory=dict)
    #: The teams to which the channel belongs. Empty: it may see everything.
    teams: frozenset[str] = frozenset()

    def link(self, page: str, name: str = "") -> str:
        """Return the URL of a page of the dashboard, or "" if its URL is not set."""
        path = f"{page}/{quote(name, safe='')}" if name else page
        return f"{self.dashboard_url}/#/{path}" if self.dashboard_url else ""


class Timing(NamedTuple):
    """The time that has passed, in ms and as a phrase, and its limit with the job's key that sets it. 0: no limit."""

    elapsed_ms: int
    text: str
    limit_ms: int = 0
    key: str = ""

    @property
    def line(self) -> str:
        return self.text + (f"; the limit is {format_duration(self.limit_ms)} ({self.key})" if self.limit_ms else "")


@as_struct
class Details:
    """The lines that follow the title of a notice."""

    facts: tuple[str, ...] = ()
    timing: Timing | None = None
    #: The line of the output that tells most about the failure. Empty: there is none, or the run has not failed.
    error: str = ""
    output: tuple[str, ...] = ()
    #: When the job last succeeded, the command that repairs the problem, and where to read on.
    closing: tuple[str, ...] = ()
    url: str = ""
    #: The node of the run, or the node that has the problem. Empty: there is none.
    node: str = ""
    #: The repair as JSON.
    repair: Mapping[str, Any] | None = None
    #: False: `error` is merely the last line, so equal lines do not mean equal causes.
    is_error: bool = False

    def lines(self, *, with_output: bool) -> list[str]:
        quoted = self.output if with_output else ()
        labelled = f"error: {self.error.removeprefix('error: ')}"
        error = [labelled] if self.error and [line.strip() for line in quoted] != [self.error] else []
        if self.output and not quoted and not error:
            error = [f"last output: {clipped(self.output[-1].strip(), ERROR_CHARS_MAX)}"]
        return [*self.facts, *error, *(f"  {line}" for line in quoted), *self.closing]


def details_of(state: ClusterState, context: Context, notice: Notice, timezone: str) -> Details:
    """Return the details of a notice, from the state that its channel sees. Its times are in `timezone`."""
    problem, flows = with_unrepaired_flows(state, notice.problem)
    since = local_time(problem.since_ms, timezone)
    reason = f": {sentence(problem.reason, timezone)}" * bool(problem.reason)
    reason *= problem.kind not in OF_GROUPS  # its number has changed since
    if notice.kind in OVER:
        lasted = span(notice.at_ms - problem.since_ms)
        return Details((f"the problem lasted {lasted}, from {since} to {local_time(notice.at_ms, timezone)}{reason}",))
    job = state.jobs.get(state.job_uids.get(problem.subject, "")) if problem.kind in OF_JOBS else None
    run, row = _run_and_row(state, context, problem.run_id)
    success_ms = _last_success_ms(state, job, problem) if job is not None else 0
    timing = _timing(state, context.now_ms or state.now_ms, problem, run, row, success_ms)
    repair = repair_of_alert(state, problem.kind, problem.subject, context.now_ms or state.now_ms)
    steps, url = _next_steps(problem, *_read_on(state, context, problem, row), repair)
    view = repair_view(repair) if repair is not None else None
    if problem.kind is ProblemKind.ERROR_OUTPUT:
        return _of_error_output(context, problem, timezone)
    if problem.kind in OF_GROUPS:
        lines_of = _lost_worker_lines if problem.kind is ProblemKind.WORKERS_LOST else fault_lines
        lines = (f"since {since}", *lines_of(state, problem.subject))
        return Details(lines, closing=steps, url=url, repair=view)
    ago = f" ({span(notice.at_ms - problem.since_ms)} ago)" * (notice.at_ms - problem.since_ms >= 60_000)
    facts = [f"since {since}{ago}{reason}", *([timing.line] if timing else [])]
    facts += [f"{flows:,} flows wait for a repair"] * (flows > 1)
    facts += _run_lines(state, problem, run, row, timezone) if row is not None else ()
    facts += _lost_node_lines(state, context, problem, timezone) if problem.kind is ProblemKind.NODE_LOST else ()
    final = run.final_attempt if run is not None else None
    tail = without_run_tokens(final.output_tail if final is not None else row.last_line if row is not None else "")
    if run is not None and _is_large(run):  # the output of one shard would hide what the others say
        final, tail, row = None, "", row and replace(row, nodes="")
    errors = without_run_tokens(final.error_output) if final is not None else ""
    output = _quoted(tail)
    if hidden := [line for line in _quoted(errors) if line not in output]:
        output = (*hidden, "...", *output)  # standard output has pushed these lines out
    is_failed = row is not None and row.outcome == RunState.FAILED
    error = _best_error_line(errors, tail) if is_failed else ErrorLine()
    closing = (*([f"last success: {local_time(success_ms, timezone)}"] if success_ms else []), *steps)
    node = name_of(state, final.member) if final is not None else nodes_in_words(row, ",") if row is not None else ""
    node = problem.subject if problem.kind in OF_NODES else node
    return Details(tuple(facts), timing, error.text, output, closing, url, node, view, error.is_error)


def _of_error_output(context: Context, problem: OpenAlert, timezone: str) -> Details:
    """Return the details from the problem alone. Its run may be gone, and that may have run on many nodes."""
    text, node = without_run_tokens(problem.error_output), "".join(parts_of(problem.reason)[1:])
    facts = [f"at {local_time(problem.last_ms, timezone)}: {sentence(problem.reason)}"]
    facts += [f"the first time: {local_time(problem.since_ms, timezone)}"] * (problem.count > 1)
    look, url = look_at_error_output(problem.run_id), context.link("run", problem.run_id)
    closing = (f"you hear of this at most once a day; {look.note}", f"more: {look.command}", *filter(None, [url]))
    error = error_line(text, ERROR_CHARS_MAX)
    return Details(tuple(facts), None, error.text, _quoted(text), closing, url, node, repair_view(look), error.is_error)


def _quoted(output: str) -> tuple[str, ...]:
    """Return the last lines of an output as plain text."""
    return tuple([printable(line, keep="\t") for line in output.rstrip().splitlines()[-OUTPUT_LINES:]])


def _best_error_line(errors: str, output: str) -> ErrorLine:
    """Return the error line of the error output, unless there is none, or only the whole output names an error."""
    own, of_all = error_line(errors, ERROR_CHARS_MAX), error_line(output, ERROR_CHARS_MAX)
    return own if own.is_error or (own.text and not of_all.is_error) else of_all


def clipped(text: str, chars_max: int) -> str:
    """Return the text, or its beginning and an ellipsis."""
    return text if len(text) <= chars_max else f"{text[: max(0, chars_max - 1)]}…"


def _run_and_row(state: ClusterState, context: Context, run_id: str) -> tuple[Run | None, HistoryRow | None]:
    """Return the run if the state has it, and its row if the state or the history has it."""
    run = find_run(state, run_id) if run_id else None
    return run, row_of_run(state, run) if run is not None else context.old_runs.get(run_id)


def _timing(
    state: ClusterState, now_ms: int, problem: OpenAlert, run: Run | None, row: HistoryRow | None, success_ms: int
) -> Timing | None:
    """Return how long the problem's run or flow has taken, or its job has lacked a success. None: unknown."""
    job = state.jobs.get(state.job_uids.get(problem.subject, ""))
    if job is None or problem.kind not in OF_JOBS:
        return None
    expect = job.definition.expect
    if problem.kind is ProblemKind.NO_SUCCESS:
        ms = now_ms - (success_ms or problem.since_ms - expect.success_ms)
        return Timing(
            ms, f"no success for {'at least ' * (not success_ms)}{span(ms)}", expect.success_ms, "expect.success"
        )
    if problem.kind is ProblemKind.FLOW_LATE:
        if (known := find_flow(state, problem.run_id)) is None:
            return None
        ms = duration_of_flow(state, known, now_ms)
        text = f"the flow {'took' if known.flow.ended_ms else 'has taken'} {span(ms)}"
        return Timing(ms, text, job.definition.flow.within_ms, "flow.within")
    if run is not None and row is not None and problem.kind in (ProblemKind.LATE, ProblemKind.LONG):
        is_late = problem.kind is ProblemKind.LATE
        at_ms, verb = (row.started_ms, "started") if is_late else (run.finished_ms, "ended")
        ms = (at_ms or run.finished_ms or now_ms) - expected_start_ms(state, run)
        text = f"the run {'has not ' * (at_ms is None)}{verb} {span(ms)} after it was due"
        return Timing(ms, text, *((expect.start_ms, "expect.start") if is_late else (expect.end_ms, "expect.end")))
    return _timing_of_run(state, now_ms, run, row) if row is not None else None


def _timing_of_run(state: ClusterState, now_ms: int, run: Run | None, row: HistoryRow) -> Timing | None:
    if run is not None and run.state is RunState.QUEUED:
        return Timing(now_ms - run.created_ms, f"the run has waited for {span(now_ms - run.created_ms)}")
    # The timeout limits each attempt, not the run.
    final = run.final_attempt if run is not None and not _is_large(run) else None
    started_ms = final.started_ms if final is not None else row.started_ms
    if started_ms is None:
        return None
    job, is_live = state.jobs.get(row.job_uid), row.outcome in LIVE_RUN_STATES
    definition = (run.definition if run is not None else None) or (job.definition if job is not None else None)
    ms = max(0, (now_ms if is_live else (final and final.finished_ms) or row.ended_ms) - started_ms)
    which = "the attempt" if final is not None and row.attempts > 1 else "the run"
    limit_ms = definition.timeout_ms if definition and (is_live or row.outcome == RunState.TIMED_OUT) else 0
    text = f"{which} {'has been running for' if is_live else 'took'} {span(ms + 500) if ms >= 1_000 else f'{ms}ms'}"
    return Timing(ms, text + ", and has no timeout" * (is_live and not limit_ms), limit_ms, "timeout")


def _run_lines(
    state: ClusterState, problem: OpenAlert, run: Run | None, row: HistoryRow, timezone: str
) -> Iterator[str]:
    slot = f"slot {local_time(row.slot_ms, timezone)}"
    known = find_flow(state, row.flow) if _is_in_flow(state, row) and row.flow != row.run_id else None
    yield slot + (f", step {short_name(row.job_key)} in a flow of {short_name(known.flow.job_key)}" if known else "")
    if problem.kind is ProblemKind.FLOW_LATE:
        yield from _live_steps(state, problem.run_id)
        return
    if run is not None and run.state is RunState.QUEUED and run.reason and problem.kind is not ProblemKind.STALLED:
        yield f"it waits: {sentence(present_reason(state, run), timezone)}"
    code = f", exit code {row.exit_code}" if row.exit_code is not None else ""
    if run is not None and (_is_large(run) or (run.elements and not run.parent)):
        yield from _shard_lines(state, run)
    elif run is not None and (final := run.final_attempt) is not None:
        # `final` is not always the last attempt: a run with shards can fail although its last attempt succeeded.
        tries = run.tries
        which = "the last" if final is tries[-1] else "one of them"
        count = "1 attempt," if len(tries) == 1 else f"{len(tries)} attempts, {which}"
        yield f"{count} on {name_of(state, final.member)}{code}"
    elif row.attempts:
        yield f"{counted(row.attempts, 'attempt')}, on {nodes_in_words(row, ',')}{code}"


def _is_in_flow(state: ClusterState, row: HistoryRow) -> bool:
    """Return whether the run belongs to a flow that the channel may see."""
    return row.flow not in ("", ALONE) and sight_of(state).flow(row.flow)


def _is_large(run: Run) -> bool:
    return run.shards > SHARDS_TOLD_MAX and not run.parent


def _shard_lines(state: ClusterState, run: Run) -> Iterator[str]:
    summary = shard_summary(state, run, shard_rows(state, run), without_run_tokens)
    yield f"shards {counts_line(summary)}"
    for label, cause, names in group_lines(summary):
        yield printable(without_run_tokens(f"  {label}: {cause}" + (f" ({names})" if names else "")))


def _live_steps(state: ClusterState, flow_id: str) -> Iterator[str]:
    known = find_flow(state, flow_id)
    names = [short_name(key) for key, step in known.steps.items() if step.state in LIVE_RUN_STATES] if known else []
    if names:
        yield clipped(f"not ended: {', '.join(names)}", ERROR_CHARS_MAX)


def _lost_node_lines(state: ClusterState, context: Context, problem: OpenAlert, timezone: str) -> Iterator[str]:
    """Yield the runs that the loss of a node has hit and what became of them, then those that may be alive there."""
    member_id = next((id_ for id_, member in state.members.items() if member.info.name == problem.subject), "")
    alive = [(run, attempt) for run, attempt in disconnected_on(state, member_id) if sight_of(state).run(run.id)]
    undecided = {run.parent or run.id for run, _ in alive}
    if problem.runs_count:
        yield f"{counted(problem.runs_count, 'run was', 'runs were')} hit"
    for run_id in problem.runs:
        if run_id not in undecided:
            yield f"  {_fate(state, context, run_id)}"
    if problem.runs_count > len(problem.runs):
        yield f"  and {problem.runs_count - len(problem.runs)} more"
    if alive:
        yield f"{counted(len(alive), 'run')} may still be alive there; {confirm_down_advice(state, member_id)}"
    for run, attempt in alive[:DISCONNECTED_MAX]:
        moves = local_time(earliest_move_ms(state, attempt), timezone)
        yield f"  {short_name(run.job_key)}, run {run.id}: moves at {moves} at the earliest"
    if len(alive) > DISCONNECTED_MAX:
        yield f"  and {len(alive) - DISCONNECTED_MAX} more"


def _lost_worker_lines(state: ClusterState, group: str) -> Iterator[str]:
    """Yield which workers of a group are lost when the message is written, and where runs may still be alive."""
    lost, total = missed_workers(state, group), sum(not each.removed for each in workers_of(state, (group,)))
    if lost:
        yield f"{len(lost):,} of {counted(total, 'worker')} lost now: {first_names([each.info.name for each in lost])}"
    if cut_off := [each.info for each in lost if disconnected_on(state, each.info.id)]:
        yield f"runs may still be alive on {first_names([info.name for info in cut_off])}"
        yield from (confirm_down_advice(state, info.id) for info in cut_off[:NAMES_SHOWN])


def _fate(state: ClusterState, context: Context, run_id: str) -> str:
    run, row = _run_and_row(state, context, run_id)
    if row is None:
        job = state.jobs.get(run_id.partition("/")[0])
        return f"{short_name(job.key)}, run {run_id}" if job is not None else f"run {run_id}"
    fate = "waits for another attempt" if row.outcome == RunState.QUEUED else row.outcome.replace("_", " ")
    final = run.final_attempt if run is not None and run.state not in (RunState.QUEUED, RunState.LOST) else None
    where = f" on {name_of(state, final.member)}" if final is not None else ""
    return f"{short_name(row.job_key)}, run {run_id}: {fate}{where}"


def _last_success_ms(state: ClusterState, job: Job, problem: OpenAlert) -> int:
    """Return when a job last succeeded before this problem began, or 0 if the ledger has no such success."""
    if problem.kind in _OF_FLOWS or problem.kind is ProblemKind.FLAPPING:
        return 0  # the success of a first step says nothing about its flow, and a flapping job succeeds often
    ledger = state.ledger.get(job.uid, ())
    successes = (packed for packed in reversed(ledger) if has_outcome(packed, RunState.SUCCEEDED))
    decided = (unpack_entry(job.uid, packed).decided_ms for packed in successes)
    return next((at_ms for at_ms in decided if at_ms <= problem.since_ms), 0)


def _next_steps(
    problem: OpenAlert, more: SuggestedRepair, url: str, repair: SuggestedRepair | None
) -> tuple[tuple[str, ...], str]:
    """Return the lines with the repair and with the place to read on, and the link in the last of them."""
    may_differ = problem.kind not in _OF_ENDED_RUNS
    if isinstance(repair, Look) and not (repair.node or repair.note) and (may_differ or repair.command == more.command):
        more, repair = repair, None
    lines = [f"repair: {repair_text(repair_view(repair))}"] if repair is not None else []
    return (*lines, f"more: {more.command}", *([url] if url else [])), url


def _read_on(
    state: ClusterState, context: Context, problem: OpenAlert, row: HistoryRow | None
) -> tuple[SuggestedRepair, str]:
    """Return the command and the link that show what has happened."""
    if problem.kind is ProblemKind.FLOW_LATE and problem.run_id:
        return Look(flow=problem.run_id), context.link("flow", problem.run_id)
    if row is not None and problem.kind in _OF_FLOWS and _is_in_flow(state, row):
        return Look(flow=row.flow), context.link("run", row.run_id) if row.attempts else context.link("flow", row.flow)
    if row is not None and (row.attempts or row.outcome in LIVE_RUN_STATES):
        return Look(run=row.run_id), context.link("run", row.run_id)
    if problem.kind in OF_JOBS:
        return Look(job=problem.subject), context.link("job", problem.subject)
    is_queue = problem.kind in OF_QUEUES
    summary = Look() if sight_of(state).is_whole else AskAdministrator()  # a team may not ask the doctor
    return summary, context.link("queue", problem.subject) if is_queue else context.link("cluster")
