"""The order of lists that are read page by page: of names, of jobs, and of the keys of a namespace."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from heapq import merge, nsmallest
from itertools import islice, takewhile

from peercron.core.cluster_state import ClusterState
from peercron.core.model.shared_state import Key, KeyOrder
from peercron.core.queries.flows.job_keys import creation_of
from peercron.first_use import lazy_pattern

# The order in which jobs were created, for lists that are read page by page.
#
# The uid of a job encodes when the job was created. So the next page can be found even if the last job of the previous
# page has been deleted.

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


# Splits sorted lists of names into pages. Each page begins after the last name of the page before it.


def page_of_names(names: Iterable[str], after: str, limit: int) -> tuple[list[str], dict[str, str]]:
    """Return the first `limit` names that come after `after`. If there are more, also return `next` for the response.

    >>> page_of_names(["c", "a", "d", "b"], "a", 2)
    (['b', 'c'], {'next': 'c'})
    """
    return page_of_sorted(nsmallest(limit + 1, (name for name in names if name > after)), limit)


def page_of_sorted(names: Iterable[str], limit: int) -> tuple[list[str], dict[str, str]]:
    """Return the first `limit` of these names. If there are more, also return `next` for the response."""
    found = list(islice(names, limit + 1))
    return found[:limit], {"next": found[limit - 1]} if len(found) > limit > 0 else {}


# The keys of a namespace in order of name, for lists that are read page by page.
#
# Sorting a million names takes a second, so the result is cached. A namespace's dict of keys is in order of creation,
# so
# the keys that were created since the last sort are always at its end.

#: Number of names that are sorted in one step, which takes some milliseconds.
SORTED_AT_ONCE = 5_000


def sort_keys(state: ClusterState, namespace: str) -> Iterator[None]:
    """Update the cached order of a namespace's keys. Yields after each step, so that the caller can pause there.

    The state may change during a pause. The cache is updated only if at least SORTED_AT_ONCE keys are new. With fewer,
    `names_after` can sort the new keys quickly enough on each call.
    """
    entries, known = state.keys.get(namespace, {}), state.key_orders.get(namespace, KeyOrder())
    if len(list(islice(_names_since(entries, known.through), SORTED_AT_ONCE))) < SORTED_AT_ONCE:
        return
    names = list(entries)
    through, parts = entries[names[-1]].created, [known.names]
    yield
    is_known = False
    while names and not is_known:
        part, names[-SORTED_AT_ONCE:] = names[-SORTED_AT_ONCE:], []
        there = [name for name in part if name in entries]
        parts.append(sorted(name for name in there if entries[name].created > known.through))
        # Stop at the first key that is already cached. The remaining keys in `names` are older, so they are cached too.
        is_known = any(entries[name].created <= known.through for name in there)
        yield
    order: list[str] = []
    for count, name in enumerate(merge(*parts)):
        # Leave out deleted keys. A key that was deleted and created again appears twice: keep only one copy.
        if name in entries and not (order and order[-1] == name):
            order.append(name)
        if count % SORTED_AT_ONCE == 0:
            yield
    if state.keys.get(namespace) is entries:
        state.key_orders[namespace] = KeyOrder(order, through)


def names_after(state: ClusterState, namespace: str, after: str) -> Iterator[str]:
    """Yield the namespace's keys that come after the text `after`, sorted. The state must not change meanwhile."""
    entries, known = state.keys.get(namespace, {}), state.key_orders.get(namespace, KeyOrder())
    new = sorted(name for name in _names_since(entries, known.through) if name > after)
    names = known.names
    old = (names[place] for place in range(bisect_right(names, after), len(names)))
    last = None
    for name in merge(old, new):
        if name != last and name in entries:  # a key that was deleted and created again is in `old` and in `new`
            yield name
        last = name


def _names_since(entries: dict[str, Key], index: int) -> Iterator[str]:
    """Yield the keys that were created after this state index, newest first."""
    return takewhile(lambda name: entries[name].created > index, reversed(entries))
