"""peercron run: list, show, cancel and retry runs, and print their output."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

import click
from click.core import ParameterSource

from peercron.cli.administration.completion import named
from peercron.cli.errors import DEGRADED, OK
from peercron.cli.instant_options import since_option
from peercron.cli.jobs.active_runs import cancel_runs_of, nothing_cancelled
from peercron.cli.jobs.run_shards import LABEL_WIDTH, cause_lines, element_name, shards, summary_lines, summary_of_large
from peercron.cli.monitoring.history.ended_runs import bytes_text
from peercron.cli.name_hints import GroupMistakenForCommand, name_of
from peercron.cli.options import Options, common, options_of
from peercron.cli.output import (
    Column,
    format_instant,
    in_zone,
    print_message,
    print_pages,
    print_record,
    printed_rows,
    short_duration,
    short_name,
    terminal_width,
    wrapped,
)
from peercron.cli.pagination import pages
from peercron.cli.route_paths import run_parameters
from peercron.cli.terminal.job_output import plain_output
from peercron.formats.api import routes
from peercron.units import counted
from peercron.views.problems.repair_texts import repair_text

if TYPE_CHECKING:
    from collections.abc import Iterator

    from peercron.formats.api.runs import AttemptView, PayloadView, RunView, ShardView, StartedRun


#: Default of -n for `run list`. There is no default limit when the command reads the history, e.g. with --since.
RUNS_LISTED: Final = 50
#: States of slots that got no run. `run list` finds such slots only in the history.
NO_RUN: Final = frozenset({"skipped", "missed"})


@click.group(cls=GroupMistakenForCommand, for_job="job run", for_run="run show")
def run() -> None:
    """Show, cancel and retry runs, and read their output.

    A run does the work of one slot of a job. RUN is its id, as the lists print it.
    """


run.add_command(shards)


@run.command("list")
@click.option("--job", "job_name", metavar="NAME", callback=name_of("job"), help="Only runs of this job.")
@click.option(
    "--state",
    metavar="STATE[,STATE…]",
    help="Only runs in these states, like failed,lost. The states skipped and missed show slots that got no run.",
)
@click.option("--node", metavar="NAME", help="Only runs with an attempt on this member or worker.")
@since_option(
    help="List the runs that are active or have ended since this time, and the slots that got no run. Give a duration "
    "like 8h, a time like 18:00, or a date."
)
@click.option(
    "-n",
    "count",
    type=click.IntRange(1),
    default=RUNS_LISTED,
    help="Show at most N runs.  [default: 50; no limit with --since, --node, --state=skipped, --state=missed or "
    "several states]",
)
@common()
def list_runs(job_name: str | None, state: str | None, node: str | None, since: str | None, count: int) -> None:
    """List the runs of all jobs, newest first.

    By default the list has the last 20 runs of each job, for which the cluster keeps all details. With --since,
    --node, --state=skipped, --state=missed or several states, the runs and slots come from the history instead. That
    list covers the last 24 hours unless --since is given.
    """
    options = options_of()
    given = {"job": job_name, "state": state, "node": node, "since": since}
    filters = {key: value for key, value in given.items() if value}
    if since or node or (state and (NO_RUN & {*state.split(",")} or "," in state)):
        from peercron.cli.monitoring.history.ended_runs import print_history

        is_given = click.get_current_context().get_parameter_source("count") is not ParameterSource.DEFAULT
        print_history(options, filters, count if is_given else None)
        return
    rows: Iterator[list[RunView]] = pages(options, routes.LIST_RUNS, "runs", filters, most=count)
    print_pages(options, rows, run_columns(options), name="id")


def run_columns(options: Options) -> tuple[Column[RunView], ...]:
    """Return the columns for lists of runs."""
    return (
        Column("RUN", lambda row: row["id"]),
        Column("JOB", lambda row: short_name(row["job"])),
        Column("SLOT", lambda row: format_instant(row["scheduled_for"], options), priority=1),
        Column("STATE", _state),
        Column("NODE", _node, priority=3),
        Column("ATTEMPTS", lambda row: str(_count_attempts(row)), priority=5),
        Column("TOOK", _took, priority=2),
        Column("EXIT", _exit_code, priority=4),
        Column("FINISHED", lambda row: format_instant(row["finished_at"], options), wide=True),
        Column("FLOW", lambda row: row.get("flow") or "–", wide=True),
        Column("REASON", lambda row: in_zone(row["reason"]) or "–", wide=True),
    )


def _state(row: RunView) -> str:
    return f"{row['state']}, disconnected" if _is_disconnected(row) else row["state"]


def _is_disconnected(row: RunView) -> bool:
    tries = [*row["attempts"], *(shard["attempt"] for shard in row.get("shards", ()))]
    return any(attempt and attempt.get("disconnected") for attempt in tries)


def _count_attempts(row: RunView) -> int:
    """Return the number of attempts of a run, including those of its shards."""
    if old := row.get("attempt_summary"):
        return old["attempts"]
    if summary := row.get("shard_summary"):
        return len(row["attempts"]) + summary["attempts"]
    last = (shard["attempt"] for shard in row.get("shards", ()))
    return len(row["attempts"]) + sum(attempt["n"] for attempt in last if attempt is not None)


def _took(row: RunView) -> str:
    """Return the time from the start of the run's first attempt to the end of the run, or to now if it is active."""
    from peercron.clock import SystemClock
    from peercron.units import parse_instant_ms

    tries = [*row["attempts"], *(shard["attempt"] for shard in row.get("shards", ()))]
    started = [attempt["started_at"] for attempt in tries if attempt and attempt["started_at"]]
    started += filter(None, [row.get("started_at")])
    if not started:
        return "–"
    ended_ms = parse_instant_ms(row["finished_at"]) if row["finished_at"] else SystemClock().wall_ms()
    return short_duration(max(0, ended_ms - parse_instant_ms(min(started))))


def _node(row: RunView) -> str:
    if old := row.get("attempt_summary"):
        return ",".join(old["nodes"]) or "–"
    if summary := summary_of_large(row):
        return f"{summary['states'].get('succeeded', 0)}/{summary['total']} ok"
    if row.get("shards"):
        return ",".join(dict.fromkeys(shard["node"] for shard in row["shards"] if shard["node"])) or "–"
    return row["attempts"][-1]["node"] if row["attempts"] else "–"


def _exit_code(row: RunView) -> str:
    last = row["attempts"][-1] if row["attempts"] else row.get("attempt_summary")
    code = last["exit_code"] if last else None
    return "–" if code is None else str(code)


@run.command()
@named("run_id", metavar="RUN")
@common()
def show(run_id: str) -> None:
    """Show one run with all its attempts."""
    options = options_of()
    row = options.get(routes.GET_RUN.of(run_id))
    reason, repair = in_zone(row["reason"]), row.get("repair")
    has_shards = row["mode"] == "parallel" and "shards" in row  # `cause_lines` then has the errors and the repair
    lines = [
        ("run", row["id"]),
        ("job", row["job"]),
        ("slot", in_zone(row["scheduled_for"])),
        ("element", repr(row["element"]) if "element" in row else ""),
        ("params", ", ".join(f"{name}={value}" for name, value in row["params"].items())),
        ("payload", _payload(row.get("payload"))),
        ("state", _state(row)),
        ("mode", row["mode"] or ""),
        ("reason", wrapped(reason, LABEL_WIDTH) if summary_of_large(row) else reason),
        ("error", "" if has_shards else row.get("error", "")),
        ("repair", "" if has_shards or not repair or repair["kind"] == "look" else repair_text(repair)),
        ("flow", row.get("flow") or ""),
        ("item", f"{row['item'] or 'a removed item'} of queue {row['queue']}" if "queue" in row else ""),
        ("not before", in_zone(row["not_before"])),
        ("finished", in_zone(row["finished_at"])),
        ("checkpoint", counted(row["checkpoint_bytes"], "byte") if row.get("checkpoint_bytes") else ""),
        *((f"attempt {attempt['n']}", _attempt(attempt)) for attempt in row["attempts"]),
        ("attempts", _old_attempts(row)),
        *_shard_lines(row),
        ("contenders", ", ".join(row.get("asked", ()))),
        ("output", (plain_output(row["output_tail"]) if terminal_width(options) else row["output_tail"]).rstrip()),
    ]
    print_record(options, row, lines, name="id")


def _old_attempts(row: RunView) -> str:
    if (old := row.get("attempt_summary")) is None:
        return ""
    code = "" if old["exit_code"] is None else f", exit {old['exit_code']}"
    return f"{old['attempts']} on {_node(row)}{code}  (only the history has this run)"


def _shard_lines(row: RunView) -> list[tuple[str, str]]:
    if summary := summary_of_large(row):
        return summary_lines(row, summary)
    lines = [
        *(
            (f"shard {shard['n']}", f"{element_name(shard)} {_shard(shard)}".lstrip())
            for shard in row.get("shards", ())
        ),
        *(("left out", f"{node['node']}  ({in_zone(node['reason'])})") for node in row.get("absent", ())),
    ]
    summary = row.get("shard_summary")
    if summary and summary["failures"] and row["mode"] == "parallel":
        lines += cause_lines(row, {**summary, "left_out": 0, "left_out_reasons": []})  # these nodes are listed above
    return lines


def _payload(payload: PayloadView | None) -> str:
    if payload is None:
        return ""
    event = f"event {payload['event']}, " if payload.get("event") else ""
    left_out = f"; fields not in params: {', '.join(payload['left_out'])}" if payload.get("left_out") else ""
    gone = "" if payload["kept"] else "; payload no longer stored"
    return f"{event}{counted(payload['bytes'], 'byte')}{left_out}{gone}"


def _shard(shard: ShardView) -> str:
    """Describe a shard by its last attempt, or by its state if it has none. `run show SHARD` shows all attempts."""
    if shard["attempt"] is None:
        node = f" for {shard['node']}" if shard["node"] else ""
        return f"{shard['state']}{node}" + (f"  ({in_zone(shard['reason'])})" if shard["reason"] else "")
    return _attempt(shard["attempt"])


def _attempt(attempt: AttemptView) -> str:
    code = f", exit {attempt['exit_code']}" if attempt["exit_code"] is not None else ""
    times = in_zone(" – ".join(filter(None, (attempt["started_at"], attempt["finished_at"]))))
    times = times.replace(f" {options_of().zone.name} – ", " – ")
    code += ", disconnected" if attempt.get("disconnected") else ""
    text = f"{attempt['state']} on {attempt['node']}{code}, token {attempt['token']}  {times}"
    if why := "; ".join(filter(None, (attempt["reason"], attempt["note"]))):
        text += f"  ({in_zone(why)})"
    if peak_bytes := attempt.get("peak_bytes"):
        text += f"  CPU {short_duration(attempt['cpu_ms'] or 0)}, memory {bytes_text(peak_bytes)}"
    return f"{text}  why this node: {in_zone(attempt['why'])}" if attempt["why"] else text


@run.command()
@named("run_id", metavar="RUN")
@click.option("-f", "--follow", is_flag=True, help="Print new output until the run ends.")
@click.option("--attempt", type=int, metavar="N", help="Number of the attempt.  [default: the newest]")
@click.option("--lines", metavar="RANGE", help="Only these lines, like 38, 30-40 or 30-.")
@click.option("--grep", metavar="TEXT", help="Only the lines that show TEXT, in any case, with their numbers.")
@click.option("--times", is_flag=True, help="Print the time at which each line was written before it.")
@common()
def logs(run_id: str, follow: bool, attempt: int | None, lines: str | None, grep: str | None, times: bool) -> int:
    """Print the output of a run. It exits with 5 if a part of the output is lost.

    Exit codes with --lines or --grep: 0 found, 3 not found, 5 a part of the output is out of reach.

    With --follow: 4 no node has answered for five minutes, 5 a part of the output is out of reach.
    """
    from peercron.cli.jobs.line_times import stamp_of
    from peercron.cli.jobs.run_output import print_output, print_selected
    from peercron.cli.monitoring.history.log_lines import line_range, print_lines, print_matches

    if lines is None and grep is None:
        is_whole = print_output(options_of(), run_id, follow=follow, attempt=attempt, times=times)
        return OK if is_whole else DEGRADED
    if follow:
        raise click.UsageError("--follow cannot be combined with --lines or --grep")
    numbers = line_range("1-" if lines is None else lines)
    stamp = stamp_of(options_of()) if times else None

    def print_one(one_id: str) -> int:
        if grep is None:
            return print_lines(options_of(), one_id, attempt or 0, numbers, stamp=stamp)
        return print_matches(options_of(), one_id, attempt or 0, numbers, grep, stamp=stamp)

    return print_selected(options_of(), run_id, print_one) if attempt is None else print_one(run_id)


@run.command()
@named("run_id", metavar="RUN")
@common()
def payload(run_id: str) -> None:
    """Print the webhook payload that started a run."""
    options = options_of()
    for piece in options.connection().stream(routes.READ_RUN_PAYLOAD.of(run_id).path, params=options.read_params):
        sys.stdout.buffer.write(piece)


@run.command()
@named("run_ids", nargs=-1, metavar="RUN…")
@click.option("--job", "job_name", metavar="NAME", callback=name_of("job"), help="All active runs of this job.")
@common()
def cancel(run_ids: tuple[str, ...], job_name: str | None) -> None:
    """Cancel runs. Running processes get SIGTERM, and SIGKILL after their grace period."""
    from peercron.formats.api import runs as api
    from peercron.formats.api.endpoint import NoFields

    if bool(run_ids) == bool(job_name):
        raise click.UsageError("give either the ids of runs, or --job NAME")
    options = options_of()
    by_id = (options.call(api.CANCEL, NoFields(), run_parameters(run_id)) for run_id in run_ids)
    with printed_rows(options, name="id") as rows:
        for row in cancel_runs_of(options, job_name) if job_name else by_id:
            rows.append(row)
            print_message(options, f"run {row['id']}: {'cancelling' if row['state'] == 'running' else row['state']}")
            if _is_disconnected(row):
                print_message(options, in_zone(row["reason"]))
        if job_name and not rows:
            print_message(options, nothing_cancelled(options, job_name))


@run.command()
@named("run_id", metavar="RUN")
@click.option("-f", "--follow", is_flag=True, help="Print the output of the new run, and exit with its exit code.")
@click.option("--alone", is_flag=True, help="Run only this step of a flow again, not the later ones.")
@click.option("--failed", is_flag=True, help="Mode parallel: run only the shards again that did not succeed.")
@common()
def retry(run_id: str, follow: bool, alone: bool, failed: bool) -> int:
    """Run the slot of a finished run again.

    This creates a new run, with the same parameters if they are still known. By default, it waits for its turn. The
    ledger keeps the outcome of the finished run. Jobs that depend on this job follow for the same slot. If another
    run has succeeded for the slot, the new run is skipped and the later steps go on. To repeat a success, retry that
    run; if only the history has it, use `job backfill --force`.
    """
    from peercron.formats.api import runs as api

    options = options_of()
    row = options.call(api.RETRY, api.RunRetryBody(alone, failed), run_parameters(run_id))
    return print_new_run(options, row, follow=follow)


def print_new_run(options: Options, row: StartedRun, *, follow: bool, wait_s: float | None = None) -> int:
    """Print a run that was just created, or its output if `follow` is set. Returns the exit code of this program."""
    if not follow:
        lines = [("run", row["id"])]
        if "state" in row:
            lines += [("state", row["state"]), ("reason", in_zone(row["reason"]))]
        print_record(options, row, lines, name="id")
        return OK
    from peercron.cli.jobs.run_output import follow_run

    return follow_run(options, row["id"], wait_s)
