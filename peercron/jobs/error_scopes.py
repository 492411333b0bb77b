"""Keeps what one run tells an error tracker out of the reports of other runs."""

from __future__ import annotations

import sys
from contextlib import AbstractContextManager, nullcontext


def own_error_scope() -> AbstractContextManager[object]:
    """Return a context manager that gives a run its own copy of Sentry's scopes, if the program uses Sentry.

    A run has a copy of the context variables. But Sentry keeps one changeable object there, with the user, the tags and
    the breadcrumbs. Its own integrations copy that object for each request or task.
    """
    isolation_scope = getattr(sys.modules.get("sentry_sdk"), "isolation_scope", nullcontext)
    return isolation_scope()
