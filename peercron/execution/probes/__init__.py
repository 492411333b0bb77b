"""Probes of health checks: processes, commands, files, URLs and TCP ports, repeated at their intervals.

Rules of this package:

1. A probe never raises. Every error becomes a failed result with a reason, and so does a timeout.
2. Reads of files and of the process table may block, so they run in threads. A command runs in its own process group,
   which is killed as a whole when the time is up.
3. This package counts consecutive successes and failures against a check's `rise` and `fall` thresholds. It reports
   only changes of the verdict, not every result.
"""
