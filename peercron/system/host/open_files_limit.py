"""The limit of open files: a node raises its soft limit to the hard limit, but its commands get the original limit.

The usual soft limit is 1,024. A busy node needs more connections than that. A higher limit would harm some commands:
`select` fails for descriptors from 1,024 up, and some programs close every possible descriptor when they start.
"""

from __future__ import annotations

from typing import Final


def soft_limit() -> int:
    """Return the soft limit of this process, or -1 if it has none."""
    try:
        import resource
    except ImportError:  # on Windows
        return -1
    soft = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return -1 if soft == resource.RLIM_INFINITY else soft


#: The soft limit with which this process was started.
SOFT_AT_START: Final = soft_limit()


def raise_soft_limit() -> None:
    """Raise the soft limit of this process to its hard limit."""
    import resource  # not on Windows

    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def set_soft_limit(soft: int) -> None:
    """Set the soft limit of this process. A child of the node calls this to undo the raised limit it inherited."""
    import resource  # not on Windows

    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
