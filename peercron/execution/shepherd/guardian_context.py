"""The context that a guardian passes to every shepherd that it forks."""

from __future__ import annotations

from typing import NamedTuple

from peercron.execution.lease import SharedLease


class GuardianContext(NamedTuple):
    #: Folder of the attempt records.
    records: str
    #: Folder of the output files.
    outputs: str
    boot_id: str
    #: Descriptor of the lock file. The lock is free when neither the guardian nor a shepherd has this file open.
    lock: int
    lease: SharedLease
    #: The guardian lowers its own oom_score_adj when it starts. This is the value from before, which commands get.
    #: None: the guardian could not lower its value.
    oom_score: str | None
    #: Folder in which a shepherd may create a cgroup. Empty: this node is not allowed to create cgroups.
    cgroups: str = ""
    #: Soft limit of open files for commands. 0: commands inherit the limit of the guardian.
    open_files: int = 0
    #: Whether the kernel can send a `DeathSignal`. If not, shepherds fork to start a command, which takes longer.
    death_signals: bool = False
    #: The socket at which systemd starts keepers; see `execution.job_users`. Empty: the node is not the service.
    keepers: str = ""
