"""AttemptSpec: all that a node needs to run one attempt, without the replicated state."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from typing import NamedTuple

from peercron.core.model.task_kinds import Task
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass


class Until(NamedTuple):
    """An attempt's own deadlines, in monotonic seconds. They apply instead of the deadlines of the node's lease."""

    #: When the command gets SIGTERM. An attempt without a command (HTTP or TCP) ends at this time.
    stop_at_s: float
    #: When the command gets SIGKILL.
    kill_at_s: float


@dataclass(frozen=True, slots=True)
class SecretValues:
    """The stored secrets of one attempt. They must stay in memory."""

    by_name: Mapping[str, str] = field(repr=False)
    #: Why the attempt gets no values, and so cannot start.
    problem: str = ""


@as_struct
class AttemptSpec:
    """An attempt that this node has to run."""

    run_id: str
    token: int
    attempt: int
    job_key: str
    slot_ms: int
    task: Task
    #: 0: no timeout.
    timeout_ms: int
    kill_grace_ms: int
    #: The PEERCRON_* variables and TRACEPARENT. An HTTP call sends them as headers.
    env: Mapping[str, str]
    #: True: the attempt goes on when the node's lease ends or its session is lost. It still ends when the node stops.
    keep_on_disconnect: bool = False
    #: The last checkpoint that an earlier attempt has saved, as JSON. Empty: there is none.
    checkpoint: bytes = b""
    #: Parameters of the run. A job class gets them by name.
    params: tuple[tuple[str, str], ...] = ()
    #: Body of the webhook call that started the run, and its media type. A command reads the body from its standard
    #: input.
    payload: bytes | None = None
    payload_type: str = ""
    #: The attempt's own deadlines. An attempt that has them needs neither a lease nor a session. None: the attempt
    #: depends on the node's lease, unless `keep_on_disconnect` is true.
    until: Until | None = None
    #: True: prepare the attempt now, and start it only after a call of `release`.
    held: bool = False
    #: Maximum number of processes at a time. 0: `execution.constants.PROCESSES_MAX`.
    processes_max: int = 0
    #: If the run is a step of a flow: the results of the earlier steps, as a JSON object. None: the run is not part of
    #: a flow. Then the node also discards the run's own result, because no later step needs it.
    results: str | None = None
    #: Exit codes that count as success, besides 0.
    success_codes: tuple[int, ...] = ()
    #: True: the attempt reports the job's value or exception, because it is a call, or a part of `for_each`.
    is_call: bool = False
    #: How much of the output is kept. 0: `limits.ATTEMPT_OUTPUT_BYTES`.
    output_bytes_max: int = since(5, default=0)
    #: True: the rate of a pool waits for the report of the start.
    has_rate: bool = since(6, default=False)
    #: None: the task names no stored secret.
    secrets: SecretValues | None = since(6, default=None)
    #: Why the attempt must fail without a start: it would lack some of its input. Empty: it has all.
    problem: str = since(8, default="")
    #: True: the standard error gets a pipe of its own, and the attempt reports its end.
    reports_error_output: bool = since(8, default=False)

    @property
    def outlives_session(self) -> bool:
        """Whether the attempt goes on when the node's lease ends or its session is lost."""
        return self.keep_on_disconnect or self.until is not None
