"""The limits of health checks."""

from __future__ import annotations

from typing import Final

#: Maximum number of probes that run at the same time on a node. Further probes wait.
PROBES_AT_ONCE_MAX: Final = 16
#: Maximum number of threads that read files and the process table.
THREADS_MAX: Final = 4
#: How many bytes are kept from the end of a command's output. Operators see only one line.
OUTPUT_BYTES_MAX: Final = 4_096
#: Maximum size of a header of an HTTP response, and maximum number of headers.
HEADER_BYTES_MAX: Final = 64 * 1024
HEADERS_MAX: Final = 1_000
#: How many bytes are read from a PID file.
PID_FILE_BYTES_MAX: Final = 64
#: The kernel truncates process names to this length.
PROCESS_NAME_BYTES_MAX: Final = 15
#: After a probe has killed its command, it waits this long for the process to exit, in addition to the check's timeout.
KILL_WAIT_S: Final = 1.0
#: A watched file counts when it has not changed for this long.
SETTLE_MS: Final = 5_000
#: For how many watched files a node remembers the kind of their file system.
CACHED_DISKS_MAX: Final = 1_024
