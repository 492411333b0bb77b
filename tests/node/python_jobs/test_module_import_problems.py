"""Every node knows which modules cannot be imported on which node."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from peercron.clock import ManualClock
from peercron.formats.wire.untyped_msgpack import pack
from peercron.node.python_jobs.module_import_problems import ImportProblems
from tests.node.fake_consensus import driver

#: Written out instead of imported, so that these tests fail if the code changes a value.
FRESH_S = 5.0
PROBLEM_CHARS_MAX = 300
PROBLEMS_MAX = 16


class Site:
    """Two nodes that are connected."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.nodes = {name: self._node(name) for name in ("a", "b")}

    def _node(self, name: str) -> ImportProblems:
        other = "b" if name == "a" else "a"
        replica = SimpleNamespace(me=name, mail=lambda peer, _, body: self.nodes[peer].on_mail(name, body))
        driver: Any = SimpleNamespace(replica=replica, connected={other}, counters=SimpleNamespace())
        return ImportProblems(driver, lambda member: f"n-{member}", self.clock.monotonic)


def test_all_nodes_name_the_module_and_the_node_that_cannot_import_it() -> None:
    site = Site()
    site.nodes["a"].set({"shop": "ValueError: no database"})
    site.nodes["a"].send()
    for node in site.nodes.values():
        assert list(node.notes()) == ["n-a cannot import the jobs of shop: ValueError: no database"]


def test_a_problem_of_several_nodes_is_one_note() -> None:
    site = Site()
    for node in site.nodes.values():
        node.set({"shop": "ValueError"})
        node.send()
    assert list(site.nodes["a"].notes()) == ["n-a, n-b cannot import the jobs of shop: ValueError"]


def test_a_later_good_import_ends_the_problem_on_all_nodes() -> None:
    site = Site()
    site.nodes["a"].set({"shop": "ValueError"})
    site.nodes["a"].send()
    site.nodes["a"].set({})
    site.nodes["a"].send()
    assert list(site.nodes["a"].notes()) == []
    site.clock.advance(FRESH_S)
    assert list(site.nodes["b"].notes()) == []


def test_the_problems_of_a_node_are_few_and_short() -> None:
    site = Site()
    site.nodes["a"].set({f"shop{n}": "x" * 10_000 for n in range(2 * PROBLEMS_MAX)})
    site.nodes["a"].send()
    notes = list(site.nodes["b"].notes())
    assert len(notes) == PROBLEMS_MAX
    assert max(map(len, notes)) < 2 * PROBLEM_CHARS_MAX


def test_a_node_without_problems_sends_no_message() -> None:
    at: Any = driver("a", "b")
    ImportProblems(at, str, ManualClock().monotonic).send()
    assert at.replica.mails == []


def test_a_problem_with_a_path_that_is_not_utf_8_can_be_sent() -> None:
    at: Any = driver("a", "b")
    at.counters = SimpleNamespace()
    problems = ImportProblems(at, str, ManualClock().monotonic)
    problems.set({"shop": "cannot open " + b"/srv/caf\xe9".decode(errors="surrogateescape")})
    problems.send()
    ((_, _, body),) = at.replica.mails
    assert pack(body)
    assert at.counters.import_problem == r"cannot import the jobs of shop: cannot open /srv/caf\udce9"
    assert list(problems.notes()) == [r"a cannot import the jobs of shop: cannot open /srv/caf\udce9"]
