"""A guardian without a node keeps a limited number of results, for a limited time."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from peercron.execution.constants import RESULT_WAIT_S
from peercron.execution.guardian import adoption
from tests.execution.guardian.guardian_in_manual_time import SUCCESS, GuardianInManualTime


@pytest.fixture
def host(monkeypatch, tmp_path) -> Iterator[GuardianInManualTime]:
    made = GuardianInManualTime(monkeypatch)
    made.guardian._folder = str(tmp_path)
    made.lease(0.0, 10.0, 11.0)
    yield made
    made.close()


def test_a_guardian_exits_if_no_node_comes_for_its_results(host, tmp_path) -> None:
    host.launch(1.0, "a", attempt={}, lost_after_s=30)
    host.report(2.0, 1, **SUCCESS | {"idle": False})
    host.lose_node(3.0)
    assert host.run(2 * RESULT_WAIT_S)
    assert (host.time.now_s, list(tmp_path.iterdir())) == (pytest.approx(33.0 + RESULT_WAIT_S), [])


def test_a_guardian_exits_when_its_data_directory_is_removed(host, tmp_path) -> None:
    host.launch(1.0, "a", attempt={}, lost_after_s=30)
    host.report(2.0, 1, **SUCCESS | {"idle": False})
    host.lose_node(3.0)
    host.time.at(9.5, (tmp_path / "guardian.socket").unlink)
    assert host.run(11.0)


def test_only_the_newest_results_of_extended_attempts_are_kept(host, monkeypatch) -> None:
    monkeypatch.setattr(adoption, "RESULTS_KEPT_MAX", 2)
    for pid, (key, lost_after_s) in enumerate({"a": 30, "b": 30, "c": 30, "d": 0}.items(), 1):
        host.launch(1.0, key, attempt={}, lost_after_s=lost_after_s)
        host.report(1.0 + pid, pid, **SUCCESS | {"idle": False})
    host.run(9.0)
    assert [holds["key"] for holds, _ in host.guardian._results] == ["b", "c"]


def test_the_last_message_of_a_node_still_extends_an_attempt(host) -> None:
    host.launch(1.0, "a", attempt={})
    for _ in range(50):
        host.lease(2.0, 10.0, 11.0)
    host.send(2.0, "extend", key="a", lost_after_s=30)
    host.lose_node(2.0)
    host.report(40.5, 1, **SUCCESS | {"ended_at": 40.5, "idle": False})
    assert host.run(90.0)
    assert host.log_of(1) == [(2.0, {"lost_after_s": 30}), (40.0, {"kill_at": 41.0}), (40.5, "closed")]


def test_all_attempts_end_if_the_socket_for_the_next_node_cannot_be_created(host, tmp_path) -> None:
    host.guardian._folder = str(tmp_path / "removed")
    host.launch(1.0, "a", attempt={}, lost_after_s=30)
    host.lose_node(2.0)
    host.report(3.0, 1, **SUCCESS | {"idle": False})
    assert host.run(90.0)
    assert host.log_of(1) == [(2.0, {"kill_at": 7.0}), (3.0, "closed")]


def test_a_lease_without_an_end_ends_with_its_node(host) -> None:
    host.lease(0.5, float("inf"), float("inf"))
    host.launch(1.0, "a", attempt={}, lost_after_s=30)
    host.lose_node(100.0)
    host.report(130.2, 1, **SUCCESS | {"ended_at": 130.2, "idle": False})
    assert host.run(200.0)
    assert host.log_of(1) == [(130.0, {"kill_at": 130.5}), (130.2, "closed")]
