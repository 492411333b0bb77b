"""Chooses the order in which a worker tries the addresses of its cluster."""

from __future__ import annotations

import random
from collections.abc import Sequence

from peercron.core.limits import MEMBERS_MAX
from peercron.system.config.worker_settings import is_on_loopback, url_problem


class VoterAddresses:
    """The URLs of --addr, and those that the voters have named.

    The given ones come first, because they may be a proxy or a service behind which the voters are out of reach.
    """

    def __init__(self, given: Sequence[str], rng: random.Random, *, insecure: bool) -> None:
        self._given, self._rng, self._insecure = tuple(given), rng, insecure
        self._voters: tuple[str, ...] = ()

    def learn(self, voters: Sequence[str]) -> None:
        """Replace the voters' own URLs. Leaves out those that are less safe than the given ones."""
        is_local = any(map(is_on_loopback, self._given))
        needs_tls = all(url.startswith("https:") for url in self._given)
        self._voters = tuple(
            url
            for url in voters[:MEMBERS_MAX]
            if not url_problem(url, insecure=self._insecure)
            and (is_local or not is_on_loopback(url))  # the voter's loopback is not that of this host
            and (url.startswith("https:") or not needs_tls)
        )

    def to_try(self, failed: str = "") -> list[str]:
        """Return all URLs, shuffled so that workers spread over the voters. `failed` is the one that was in use."""
        learned = [url for url in self._voters if url not in self._given]
        given, learned = (self._rng.sample(urls, len(urls)) for urls in (self._given, learned))
        given.sort(key=lambda url: url == failed)
        # A URL that is no voter's own may lead to another voter next time. So it keeps its place before the learned.
        return sorted(given + learned, key=lambda url: url == failed and url in self._voters)

    def for_runs(self, current: str) -> list[str]:
        """Return all URLs, beginning with the one that works."""
        return list(dict.fromkeys((current, *self._given, *self._voters)))
