"""The errors that programs import from APScheduler's job stores."""

from __future__ import annotations


class JobLookupError(KeyError):
    """The scheduler has not added a job with this id."""


class ConflictingIdError(KeyError):
    """Never raised: if an id is already in use, `add_job` replaces the old job."""
