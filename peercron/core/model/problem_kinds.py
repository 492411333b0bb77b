"""Declares each kind of problem once: its subject, its words, its rank, and its check in the doctor.

Alerts, the command line and the dashboard all use these words. A kind that sends alerts is also a value of
`model.alerts.ProblemKind`, which gives it a feature level.
"""

from __future__ import annotations

from typing import Final, Literal, NamedTuple

Subject = Literal["job", "queue", "node", "group", "token", "cluster"]
#: "critical": the cluster cannot be relied on. "failure": work or a node is lost. The doctor warns of the latter two.
Gravity = Literal["critical", "failure", "warning"]


class Kind(NamedTuple):
    name: str
    #: `apply` depends on this, so it never changes. Words and ranks may change at any time.
    subject: Subject
    #: Follows the name of the subject while the problem is open.
    words: str
    #: Follows "alert about". Empty: the kind sends no alert.
    noun: str = ""
    #: The `check` of its finding. Empty: the doctor finds it by itself, or it asks for nothing.
    check: str = ""
    gravity: Gravity = "warning"
    #: Follows the name of the subject in the all-clear. A cluster is never "well": its jobs can still have problems.
    recovered: str = "is well again"


_BY_RANK: Final = (
    Kind("no_leader", "cluster", "has no leader", "no leader", gravity="critical", recovered="has a leader again"),
    Kind(
        "time_ahead",
        "cluster",
        "plans no slots: its time is ahead",
        "its time",
        check="time_ahead",
        gravity="critical",
        recovered="has the time of its clocks again",
    ),
    Kind("not_planning", "cluster", "plans no slots", "no planning", gravity="critical", recovered="plans slots again"),
    Kind(
        "diverged",
        "node",
        "has a different state",
        "its state",
        check="member_diverged",
        gravity="critical",
        recovered="has the state of the others again",
    ),
    Kind(
        "states_differ",
        "cluster",
        "has different states",
        "different states",
        check="states_differ",
        gravity="critical",
        recovered="has a majority for one state again",
    ),
    Kind(
        "disk_full",
        "node",
        "has a full disk",
        "its full disk",
        check="disk_full",
        gravity="critical",
        recovered="has room on its disk again",
    ),
    Kind("node_lost", "node", "is lost", "its loss", check="member_unreachable", gravity="failure"),
    Kind("disconnected", "node", "has disconnected attempts", check="attempts_disconnected", gravity="failure"),
    Kind(
        "no_spare",
        "cluster",
        "stops if one more voter is lost",
        "no spare voter",
        recovered="has a voter to spare again",
    ),
    Kind(
        "workers_lost",
        "group",
        "has lost workers",
        "lost workers",
        check="workers_lost",
        recovered="has its workers back",
    ),
    Kind(
        "workers_faulty",
        "group",
        "has faulty workers",
        "faulty workers",
        check="workers_faulty",
        recovered="has no faulty worker any more",
    ),
    Kind(
        "repeats",
        "node",
        "keeps causing repeated runs",
        "repeated runs",
        check="runs_repeated",
        gravity="failure",
        recovered="causes no repeated runs any more",
    ),
    Kind("unreadable_secrets", "cluster", "cannot read stored secrets", check="secrets_unreadable", gravity="failure"),
    Kind(
        "flow_limit",
        "job",
        "has too many flows to repair",
        "too many unrepaired flows",
        check="flow_limit",
        gravity="failure",
    ),
    Kind(
        "import_failed",
        "node",
        "cannot import all Python jobs",
        "its Python jobs",
        check="import_failed",
        gravity="failure",
        recovered="has imported all Python jobs",
    ),
    Kind("flow", "job", "has a flow that failed", "a failed flow", check="flow_failed", gravity="failure"),
    Kind("failed", "job", "failed", "a failure", check="job_fails", gravity="failure"),
    Kind("missed", "job", "missed a slot", "a missed slot", check="slots_missed", gravity="failure"),
    Kind(
        "unfinished",
        "job",
        "has a flow that stopped early",
        "an unfinished flow",
        check="flow_unfinished",
        gravity="failure",
    ),
    Kind(
        "crashing_calls",
        "queue",
        "has a call that keeps losing its process",
        "a crashing call",
        check="calls_crash",
        gravity="failure",
    ),
    Kind("orphaned_calls", "queue", "has calls that no job takes", "calls without a job", check="calls_without_job"),
    Kind("old_code", "node", "has old code", "its old code", check="old_code", recovered="has the newest code"),
    Kind("long", "job", "has a run that takes too long", "a long run", check="run_long"),
    Kind("late", "job", "has a run that does not start", "a late start", check="run_late"),
    Kind("waiting", "job", "waits for a node", check="run_waits"),
    Kind("disk", "node", "has a disk problem", "its disk", check="disk_full"),
    Kind("clock", "node", "has a clock that differs from the others", "its clock", check="clock_off"),
    Kind(
        "certificate",
        "node",
        "has a problem with its TLS certificate",
        "its TLS certificate",
        check="certificate_expires",
    ),
    Kind(
        "backup", "node", "cannot save backups", "its backups", check="backup_failed", recovered="saves backups again"
    ),
    Kind("stalled", "job", "is stalled", "slots without a success", check="job_stalled"),
    Kind("no_success", "job", "has not succeeded in time", "an overdue success", check="job_without_success"),
    Kind("flow_late", "job", "has a flow that takes too long", "a long flow", check="flow_late"),
    Kind("flapping", "job", "is flapping", "flapping", check="job_flapping"),
    Kind("error_output", "job", "wrote error output", "error output", check="error_output"),
    Kind("dead_letters", "queue", "has dead letters", "dead letters", check="dead_letters"),
    Kind(
        "token_expires",
        "token",
        "expires soon",
        "its expiry",
        check="token_expires",
        recovered="was replaced or revoked, or has expired",
    ),
    Kind("stopped", "job", "was stopped"),
    Kind("away", "node", "was away"),
)
KINDS: Final[dict[str, Kind]] = {kind.name: kind for kind in _BY_RANK}
#: Name of a kind -> its place in lists. The most urgent has the lowest number.
RANKS: Final[dict[str, int]] = {name: rank for rank, name in enumerate(KINDS)}
#: These kinds announce a trouble while everything still works. So they change no exit code.
ONLY_AHEAD: Final = frozenset({"token_expires"})
