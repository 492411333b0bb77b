"""Only a change of a worker's faults enters the log, and a voter keeps no more of a report than it knows."""

from __future__ import annotations

import pytest

from peercron.core.limits import REASON_LENGTH_MAX
from peercron.formats.wire.worker_messages import ClusterTime, HostReport

# The end of a simulation leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def test_a_fault_is_stored_once_and_cleaned_and_a_flood_is_ignored(single) -> None:
    line = single.join("w")
    faults = (("disk", "\x1b[31m" + "x" * 9_999), ("of a later release", "?"))

    def entries_for(*reports):
        before = single.entries
        for number, each in enumerate(reports):
            line.say(HostReport(number, each))
        single.run(6)
        return single.entries - before

    assert [entries_for(()), entries_for(faults, (), faults, ()), entries_for(faults)] == [0, 1, 0]
    (fault,) = single.state.workers["w.01"].faults
    assert (fault.cause[:5], len(fault.cause), len(line.all(ClusterTime))) == (r"\x1b[", REASON_LENGTH_MAX, 3)
    assert list(single.state.problems) == ["workers_faulty web"]
    assert (entries_for(()), single.state.problems) == (1, {})


@pytest.mark.parametrize(("level", "kinds"), [(7, ["disk"]), (8, ["disk", "imports"])])
def test_a_failed_import_is_a_fault_from_level_8_on(single, level: int, kinds: list[str]) -> None:
    line = single.join("w")
    single.state.level = level
    line.say(HostReport(1, (("disk", "full"), ("imports", "shop: ValueError"))))
    single.run(0.1)
    assert [fault.kind for fault in single.state.workers["w.01"].faults] == kinds
