"""Limits of the history file."""

from __future__ import annotations

from typing import Final

#: Maximum number of rows that wait in memory to be written. If there are more, all waiting rows are dropped, and read
#: again from the ledger later.
WAITING_MAX: Final = 50_000
#: One transaction writes at most about this many rows.
ROWS_PER_WRITE_MAX: Final = 5_000
#: The node adds rows to the file only while at least min(FREE_BYTES_MIN, FREE_SHARE_MIN * disk size) bytes are free.
#: This space is reserved for the Raft log: a node stops if it cannot write its log.
FREE_BYTES_MIN: Final = 100 << 20
FREE_SHARE_MIN: Final = 0.05
#: When the file is larger than its limit, rows are deleted until the data takes only this fraction of the limit.
TRIMMED_SHARE: Final = 0.95
#: Size of the page cache of the writing connection. SQLite also shrinks its write-ahead log to this size.
CACHE_KIB: Final = 8_192
#: How many queries may run at the same time, and the time limit of each. Further queries wait.
QUESTIONS_MAX: Final = 2
QUESTION_S_MAX: Final = 10.0
#: Maximum number of gaps in the file: periods whose runs may be missing. If there are more, the two oldest are merged
#: into one.
GAPS_MAX: Final = 100
#: How often a node reads its whole file to find damage. It also does so after its start.
CHECK_EVERY_S: Final = 86_400.0
