"""The limit of open files: a node raises its soft limit to the hard limit, but its commands get the original limit.

The usual soft limit is 1,024. A busy node needs more connections than that. A higher limit would harm some commands:
`select` fails for descriptors from 1,024 up, and some programs close every possible descriptor when they start.
"""

from __future__ import annotations

import resource
from typing import Final

#: The soft limit with which this process was started.
SOFT_AT_START: Final = resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def raise_soft_limit() -> None:
    """Raise the soft limit of this process to its hard limit."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def set_soft_limit(soft: int) -> None:
    """Set the soft limit of this process. A child of the node calls this to undo the raised limit it inherited."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
