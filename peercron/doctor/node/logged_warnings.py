"""Findings of `peercron doctor` from this node's log: its recent problems."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from peercron.system.service_steps import SEE_DATA_DIR, SEE_LOG, Action, advised, change_setting, steps_of
from peercron.system.telemetry.recent_warnings import LoggedProblem
from peercron.views.findings import Finding, note, warning

#: A problem that is not logged again within this time counts as over, unless `Explanation.lasts` is true for it.
RECENT_MS: Final = 10 * 60_000
#: The same for the request to a watcher, which is repeated about once a minute or more often while it fails.
REPEATED_MS: Final = 2 * 60_000
#: A field of a logged event is truncated to this many characters.
TEXT_MAX: Final = 1_000


class Explanation(NamedTuple):
    """The meaning of a logged event for operators. `text` and `advice` are templates.

    Their placeholders, like {reason}, are filled with the fields of the event.
    """

    text: str
    advice: str
    #: True: the event is logged only once, but the problem lasts until the node forgets it.
    lasts: bool = False
    recent_ms: int = RECENT_MS


#: Event in the log -> its explanation, for problems that an operator must solve. `peercron doctor` warns of them.
EXPLANATIONS: Final[Mapping[str, Explanation]] = {
    "peer_refused": Explanation(
        "a connection with {origin} failed: {reason}",
        "unless the error says what to do, compare --secret-file, --cluster and the certificates of both nodes; "
        "under systemd, `sudo peercron service install --secret-file -` replaces the secret",
    ),
    "rejected_by_member": Explanation("member {peer} rejects this node: {reason}", "follow the advice in the error"),
    "import_waits": Explanation("the jobs of {owner} are not applied yet: {reason}", "upgrade the other nodes"),
    "slices_unreadable": Explanation(
        "the slots of {job} in mode slice are unknown: {reason}",
        "update the time zone data (tzdata) of the node, or correct the schedule of the job",
    ),
    "slice_journal_not_written": Explanation(
        "the record of slots in mode slice cannot be written: {reason}",
        advised("check the disk of --data-dir", SEE_DATA_DIR),
    ),
    "worker_died": Explanation(
        "a process for Python jobs died: {reason}",
        advised("see the log of the node for the output of the process", SEE_LOG),
    ),
    "beat_not_sent": Explanation(
        "the request to the URL of --beat failed: {reason}", "check the URL and the network", recent_ms=REPEATED_MS
    ),
    "alert_dropped": Explanation(
        "an alert for channel {channel} was dropped: {reason}", "peercron channel test {channel} shows the answer"
    ),
    "ping_not_sent": Explanation(
        "the request to the `ping` URL of job {job} failed: {reason}",
        "check the URL and the network",
        recent_ms=REPEATED_MS,
    ),
    "job_output_dropped": Explanation(
        "{bytes} bytes of the output of job {job} did not reach the node's log",
        "check the reader of the node's stderr, or let the job print less; peercron run logs {run} shows the output",
    ),
    "cluster_founded": Explanation("{reason}", "nothing to do at the first start; {advice}"),
    "cluster_recovered": Explanation("{reason}", "check for lost calls, and for slots that ran twice"),
    "majority_lost": Explanation("{reason}", "{advice}"),
    "running_without_address": Explanation(
        "this host does not have the address {address}, so jobs run, but other hosts cannot reach the node",
        advised("if the host has a new name or address, give that with --self", change_setting("--self")),
        lasts=True,
    ),
    "cannot_listen": Explanation(
        "the node could not listen on {address}: {reason}",
        advised(
            "it keeps trying; if this lasts, free the port, correct the name in DNS, or correct --self or --http",
            change_setting("--self"),
        ),
    ),
}
#: These events get no finding here, because another check reports them, or because they are normal when the leader
#: changes.
REPORTED_ELSEWHERE: Final = frozenset(
    {
        "certificate_not_loaded",
        "certificate_refused",
        "settings",
        "waiting_for_address",
        "no_leader",
        "cannot_plan",
        "time_ahead",
        "state_differs",
        "session_refused",
        "two_voters",
        "snapshot_failed",
        "backup_failed",
        "import_failed",
        "import_refused",
        "session_lost",
        "session_expired",
        "alert_not_sent",
        "output_not_mailed",
        "long_turn",
        "history_not_written",
        "history_replaced",
    }
)


def still_open(
    problems: Collection[LoggedProblem], *, has_leader: bool, absent: Collection[str], uses_tls: bool
) -> list[LoggedProblem]:
    """Leave out the problems that the cluster has left behind. Their advice would now harm a healthy member.

    `absent`: the names of the members that are not online.
    """
    lacks_address = any(problem.event == "running_without_address" for problem in problems)

    def is_over(problem: LoggedProblem) -> bool:
        if problem.event == "peer_refused":
            steps = steps_of(problem.fields.get("reason"))
            if not uses_tls and steps == (change_setting("--tls"),):
                return not absent  # a new node tries TLS first
            return any(step.action == Action.REMOVE and step.options[0] not in absent for step in steps)
        return {"majority_lost": has_leader, "cannot_listen": lacks_address}.get(problem.event, False)

    return [problem for problem in problems if not is_over(problem)]


def logged_findings(where: str, problems: Iterable[LoggedProblem], now_ms: int) -> Iterator[Finding]:
    """Yield a finding for each problem that may still exist and is not in REPORTED_ELSEWHERE. `now_ms`: wall clock."""
    for problem in problems:
        explanation = EXPLANATIONS.get(problem.event)
        lasts, recent_ms = (False, RECENT_MS) if explanation is None else (explanation.lasts, explanation.recent_ms)
        if problem.event in REPORTED_ELSEWHERE or (not lasts and now_ms - problem.last_ms > recent_ms):
            continue
        times = f" ({problem.count} times)" if problem.count > 1 else ""
        if explanation is not None:
            fields = _Fields(problem.fields)
            text, advice = explanation.text.format_map(fields), explanation.advice.format_map(fields)
            quoted = problem.fields.get("advice") if "{advice}" in explanation.advice else None
            yield warning(problem.event, where, text + times, advised(advice, explanation.advice, quoted))
        else:
            given = ", ".join(f"{key}: {_text(value)}" for key, value in problem.fields.items())
            severity = warning if problem.is_error else note
            what = f"logged {problem.event}{f' ({given})' if given else ''}{times}"
            yield severity(problem.event, where, what, advised("see the log of the node", SEE_LOG))


class _Fields(dict[str, Any]):
    """The fields of a logged event as strings, for `str.format_map`. A missing field gives ""."""

    def __init__(self, fields: Mapping[str, Any]) -> None:
        super().__init__((key, _text(value)) for key, value in fields.items())

    def __missing__(self, key: str) -> str:
        return ""


def _text(value: object) -> str:
    return str(value)[:TEXT_MAX]
