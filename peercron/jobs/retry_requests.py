"""Turns the exceptions RetryLater and DoNotRetry into requests to the cluster."""

from __future__ import annotations

from peercron.core.limits import DELAY_MS_MAX, NO_RETRY, USUAL_PAUSE
from peercron.errors import DoNotRetry, RetryLater


def retry_after_ms(error: BaseException) -> int:
    """Return what an exception asks for, as in `AttemptFinished.retry_after_ms`.

    >>> retry_after_ms(RetryLater("90s")), retry_after_ms(DoNotRetry()) == NO_RETRY, retry_after_ms(KeyError())
    (90000, True, 0)
    """
    if isinstance(error, RetryLater):
        return USUAL_PAUSE if error.delay_ms is None else max(1, min(error.delay_ms, DELAY_MS_MAX))
    return NO_RETRY if isinstance(error, DoNotRetry) else 0
