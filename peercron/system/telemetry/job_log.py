"""The part of this process's log that takes the lines of jobs (--log-job-output)."""

from __future__ import annotations

from typing import NamedTuple

from peercron.system.telemetry.job_lines import JobLineFormatter
from peercron.system.telemetry.log_writer import LogWriter


class JobLog(NamedTuple):
    formatter: JobLineFormatter
    writer: LogWriter


class _Current:
    #: None: the lines of jobs are not logged.
    log: JobLog | None = None


#: The function that sets up the log of the process sets `JOB_LOG.log`.
JOB_LOG = _Current()
