"""Collects problems with the modules of --import, for `peercron status`, the dashboard, the doctor and alerts.

The status shows them at once, and without a leader: each node sends its problems to the nodes that it is connected to.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from peercron.consensus.driver import Driver
from peercron.system.text.decoding import without_surrogates

#: The type of the messages in which nodes send their problems.
MAIL: Final = "imports"
#: Maximum number of problems of one node that are sent and shown, and the maximum length of each reason.
PROBLEMS_MAX: Final = 16
PROBLEM_CHARS_MAX: Final = 300
#: How long another node's problems are shown after its last message. Each node sends its problems every two seconds.
FRESH_S: Final = 5.0


class ImportProblems:
    """Holds the reasons why modules or their jobs could not be imported, both on this node and on other nodes.

    Args:
        driver: the consensus, which knows the connections.
        name_of: returns the name of the member with this id.
        now_s: returns monotonic seconds.
    """

    def __init__(self, driver: Driver, name_of: Callable[[str], str | None], now_s: Callable[[], float]) -> None:
        self._driver, self._name_of, self._now_s = driver, name_of, now_s
        self._own: tuple[tuple[str, str], ...] = ()
        #: Member id -> (when its problems were received, the problems as (module, reason) pairs).
        self._received: dict[str, tuple[float, tuple[tuple[str, str], ...]]] = {}

    def set(self, problems: Mapping[str, str]) -> None:
        """Replace the problems of this node: module -> reason."""
        texts = [
            (without_surrogates(module), without_surrogates(reason)[:PROBLEM_CHARS_MAX])
            for module, reason in problems.items()
        ]
        self._own = tuple(texts[:PROBLEMS_MAX])
        self._driver.counters.import_problem = "; ".join(_sentence(*each) for each in self._own)

    def send(self) -> None:
        """Send this node's problems, if any, to the other nodes."""
        if self._own:
            for peer in sorted(self._driver.connected):
                self._driver.replica.mail(peer, MAIL, self._own)

    def on_mail(self, peer: str, body: Any) -> None:
        """Store the problems of another node."""
        problems = tuple((str(module), str(reason)) for module, reason in body[:PROBLEMS_MAX])
        self._received[peer] = self._now_s(), problems

    def notes(self) -> Iterator[str]:
        """Yield one sentence for each problem. The sentence names all nodes that have the problem."""
        since_s = self._now_s() - FRESH_S
        self._received = {peer: found for peer, found in self._received.items() if found[0] > since_s}
        others = {peer: problems for peer, (_, problems) in self._received.items()}
        nodes: dict[tuple[str, str], list[str]] = {}
        for member, problems in sorted((others | {self._driver.replica.me: self._own}).items()):
            for problem in problems:
                nodes.setdefault(problem, []).append(str(self._name_of(member)))
        for (module, reason), names in nodes.items():
            yield f"{', '.join(names)} {_sentence(module, reason)}"


def _sentence(module: str, reason: str) -> str:
    return f"cannot import the jobs of {module}: {reason}"
