"""Texts that tell people why an attempt ended as it did.

`core.reasons.outcomes` derives `reason_code` from the beginning of these texts. Add a pattern there if you reword one.
"""

from __future__ import annotations

import signal
from typing import Final

from peercron.execution.constants import PROCESS_NAMES_MAX, REASON_CHARS_MAX

APPLICATION_ENDED: Final = "its process of the application ended"
APPLICATION_STOPPED: Final = "the application was stopped"
NO_APPLICATION: Final = "no process of the application is attached to the node"
#: Do not reword this text. The node looks for it in the reports of class processes, which may be of a newer release.
NOT_AN_APPLICATION: Final = "in_process: this node is not part of an application"
DEADLINE_PASSED: Final = "its deadline passed"
GUARDIAN_DIED: Final = "the guardian of the node died"
LEASE_ENDED: Final = "the node's lease ended"
NODE_DIED: Final = "the node died"
NODE_STOPPED: Final = "the node was stopped"
NODE_STOPPING: Final = "the node is stopping"
SUPERVISOR_KILLED: Final = "the peercron process that supervised the attempt was killed"
HOST_LACKED_MEMORY: Final = "killed by signal SIGKILL: a process of the container, because the host lacked memory"
RUNNER_DIED: Final = "the peercron process that ran the container died"
#: Do not reword this text. The node looks for it in the reports of its guardian, which may be of a newer release.
NO_LEASE: Final = "the node has no lease"


def too_much_memory(limit: int) -> str:
    return f"needed more than {limit / (1 << 20):,.0f} MiB of memory (memory_max)"


def too_many_processes(count: int, limit: int) -> str:
    return f"{count} processes at a time; at most {limit} are allowed (processes_max)"


def not_started(reason: str) -> str:
    return f"not started: {reason}"


def exit_text(code: int) -> str:
    """Return how a process has ended. A negative code is a signal."""
    if code >= 0:
        return f"exit code {code}"
    try:
        return f"killed by signal {signal.Signals(-code).name}"
    except ValueError:  # most real-time signals have no name
        return f"killed by signal {-code}"


def failed_in_background(name: str, code: int) -> str:
    return f"{exit_text(code)}: {process_names([name])} failed in the background"


def process_names(names: list[str]) -> str:
    """Return a text like "nginx, sleep, …". A process can put any byte into its name."""
    different = sorted({"".join(each if each.isprintable() else "?" for each in name) for name in names})
    return ", ".join(different[:PROCESS_NAMES_MAX]) + ", …" * (len(different) > PROCESS_NAMES_MAX)


def too_many_in_background(limit: int) -> str:
    return (
        f"the node already has {limit} attempts that left processes in the background; "
        'end those, and give their job background = "kill"'
    )


def no_engine(programs: tuple[str, ...]) -> str:
    return f"this node has no container engine: found no {' and no '.join(programs)} in its PATH"


def container_stays(name: str, engine: str, error: str, *, may_run: bool) -> str:
    return f"container {name} {'may still run' if may_run else 'may be left'}: {engine} did not remove it: {error}"


def with_warning(reason: str, warning: str) -> str:
    """Append a warning to a reason. If both are too long together, the warning keeps at least half of the room."""
    if not warning:
        return reason
    kept = reason[: max(REASON_CHARS_MAX // 2, REASON_CHARS_MAX - len(warning)) - 2]
    return "; ".join(filter(None, (kept, warning)))[:REASON_CHARS_MAX]


def timed_out(timeout_s: float) -> str:
    return f"timed out after {timeout_s:g} s"


def too_many_attempts(limit: int) -> str:
    return f"the node already runs {limit} attempts"
