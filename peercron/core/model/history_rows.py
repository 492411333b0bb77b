"""History: the rows that each member writes into its own history file.

The rows are not replicated. Each member collects them while it applies the log, and no decision depends on them.
"""

from __future__ import annotations

from peercron.core.model.event_log import Facts
from peercron.core.model.rewinds import Rewind
from peercron.core.struct_rows import as_struct


@as_struct
class HistoryRow:
    """A run that has ended, or a slot that got no run. `run_id` is the key of the row."""

    run_id: str
    job_uid: str
    job_key: str
    slot_ms: int
    manual: bool
    #: A final `RunState`.
    outcome: str
    #: Why the run ended like this, or why the slot got no run: a reason code or free text.
    reason: str
    attempts: int
    #: Names of the nodes that had attempts of the run, separated by commas. Rows that were made from a ledger entry
    #: have only the last node. A row names 32 nodes at most. The number of the others and the groups of all follow, as
    #: in "a,b,+1968,@web".
    nodes: str
    #: When the run's first attempt started. None: no attempt started, or the time is unknown.
    started_ms: int | None
    ended_ms: int
    exit_code: int | None = None
    #: Id of the flow to which the run or slot belongs. Empty: it belongs to no flow. `model.flows.ALONE`: a user
    #: started the run without its downstream jobs.
    flow: str = ""
    #: The error line of the output, if the run did not succeed.
    last_line: str = ""
    #: CPU time of all processes of the run, and the memory of its largest process. None: not measured.
    cpu_ms: int | None = None
    peak_bytes: int | None = None
    #: Token of the attempt that explains the outcome (`Run.final_attempt`). The name of the output file contains this
    #: token. 0: there was no attempt.
    token: int = 0
    #: As in `Run`.
    revision_number: int = 0
    #: For a run with several attempts: whether its work began again after a loss. None: unknown, or it had fewer.
    is_repeated: bool | None = None
    #: How many attempts have written output, or must be assumed to. None: unknown.
    outputs: int | None = None
    #: True: the run of a call has ended with RetryLater, and the call runs again. Reports do not call that a failure.
    asks_retry: bool = False
    #: Only in a row that comes from `apply`: the end of the output, in which `views.runs.history` finds `last_line`.
    output_tail: str = ""


@as_struct
class Repeats:
    """The runs of one job that began more than once, or those that may have."""

    job_key: str
    is_certain: bool
    runs: int
    #: The last of them.
    run_id: str
    slot_ms: int


@as_struct
class Incident:
    """An event that can explain why runs failed, such as the loss of a member."""

    at_ms: int
    #: `kind`, `what` and `name` are those of the event; see `model.event_log.Event`.
    kind: str
    what: str
    name: str


@as_struct
class JobMove:
    """A job has got another key. Its rows follow it."""

    at_ms: int
    job_uid: str
    old_key: str
    key: str


@as_struct
class AuditEntry:
    """A change in the audit log that is no data change. Its fields are those of `model.event_log.Event`."""

    index: int
    n: int
    at_ms: int
    what: str
    name: str
    #: Empty: the change concerns the cluster, or several namespaces.
    namespace: str
    by: str
    #: Further facts, such as the job of a cancelled run or the scopes of a token. Release 0.6.0 has none.
    details: Facts = ()


Unwritten = HistoryRow | Incident | JobMove | Rewind | AuditEntry
