"""The order in which jobs were created, for lists that are read page by page.

The uid of a job encodes when the job was created. So the next page can be found even if the last job of the previous
page has been deleted.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.queries.flows.job_keys import creation_of
from peercron.first_use import lazy_pattern

_UID = lazy_pattern(r"[0-9a-f]{1,16}(-[0-9]{1,6})?")


def uids_in_order(state: ClusterState) -> list[str]:
    """Return the uids of all jobs in order of creation. The caller must not change the list."""
    if state.job_order is None:
        state.job_order = list(state.jobs)
    return state.job_order


def is_uid(text: str) -> bool:
    """Return whether a text has the form of a job's uid."""
    return _UID.fullmatch(text) is not None


def place_after(uids: Sequence[str], uid: str) -> int:
    """Return the position in `uids` of the first job that was created after the job `uid`.

    `uids` are in order of creation. The job `uid` may have been deleted.
    """
    return bisect_right(uids, creation_of(uid), key=creation_of)
