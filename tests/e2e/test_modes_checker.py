"""The checker of the modes accepts correct records and finds each kind of violation."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from itertools import count
from typing import Any

import pytest

from tests.e2e.modes_checker import PROCESS_HUNG, RULES, check_modes, has_checked_slot
from tests.e2e.modes_record import WRONG_CLOCK, Attempt, ClusterRecord, HungProcess, Job, Phase

Row = dict[str, Any]
NODES = ("n1", "n2", "n3")
PHASES = (
    Phase("no fault", 0, 10_000, 0),
    Phase("killed", 10_000, 20_000, 13_000, "n1", "killed"),
    Phase("back (killed)", 20_000, 30_000, 22_500, joined_ms=21_500),
    Phase(PROCESS_HUNG, 30_000, 40_000, 30_000),
    Phase("no fault", 40_000, 45_000, 40_000),
)
LAST_MS, HUNG_SLOT_MS = 44_000, 32_000
QUORUMS = {"sync": "majority", "async": "any"}


class CorrectRecord:
    """The record of one job, as a correct cluster would produce it."""

    def __init__(self, mode: str, nodes: tuple[str, ...] = NODES, misfire: str = "latest") -> None:
        self.nodes, self.tokens = nodes, count(10)
        self.job = Job(
            mode,
            mode,
            1_000,
            to_ms=LAST_MS,
            paused_ms=LAST_MS + 1,
            misfire=misfire,
            quorum=QUORUMS.get(mode, "all"),
            order=nodes,
            failback_ms=1_000,
            slice_ms=5_000,
        )
        self.phases = list(PHASES)
        self.rows: list[Row] = []
        self.attempts: list[Attempt] = []
        self.shards: dict[str, int] = {}
        self.hung: list[HungProcess] = []
        self.stalls: list[tuple[float, float]] = []
        self.turn_queue = list(nodes)
        for slot in range(0, LAST_MS + 1, 1_000):
            self._add_slot(slot)

    def _add_slot(self, slot: int) -> None:
        available = [node for node in self.nodes if node != "n1" or not 10_000 <= slot < 22_000]
        if self.job.mode == "slice":
            owner = self.nodes[slot // 5_000 % len(self.nodes)]
            failed = owner == "n1" and 10_000 < slot < 20_000
            available = [] if slot % 5_000 > 2_000 or failed else [owner]
        elif 2 * len(available) <= len(self.nodes) and self.job.misfire != "all":
            available = []
        if not available:
            self._add_row(slot, "missed", 0, None)
        elif HUNG_SLOT_MS < slot <= HUNG_SLOT_MS + 2_000 and self.job.mode not in {"sync", "async"}:
            self._add_row(slot, "skipped", 0, None)
        else:
            self._add_run(slot, available)

    def _add_run(self, slot: int, available: list[str]) -> None:
        mode, hangs = self.job.mode, slot == HUNG_SLOT_MS
        start = slot + 10.0
        if 2 * len(available) <= len(self.nodes) and mode != "slice":
            start = 20_500 + (slot - 10_000) / 9  # the misfire policy runs the slot later
        if mode not in {"contend", "sync", "async", "rolling"}:
            node = self._choose_node(slot, available)
            attempt = self._add_attempt(slot, -1, node, start, hangs)
            self._add_row(slot, "timed_out" if hangs else "succeeded", attempt.token, node)
            return
        self.shards[f"u/{slot}"] = len(available)
        for n, node in enumerate(available[:1] if mode == "rolling" and hangs else available):
            at = start + 5 * n if mode in {"sync", "async"} else start + 110 * n + (2_500 if hangs and n else 0)
            attempt = self._add_attempt(slot, n, node, at, hangs and n == 0)
        timed_out = hangs and mode in {"contend", "rolling"}
        self._add_row(slot, "timed_out" if timed_out else "succeeded", attempt.token, attempt.node)

    def _choose_node(self, slot: int, available: list[str]) -> str:
        if self.job.mode == "turns":
            queue = [node for node in self.turn_queue if node in available]
            queue += [node for node in available if node not in self.turn_queue]
            self.turn_queue = [*queue[1:], queue[0]]
            return queue[0]
        return available[0] if self.job.mode != "standby" or not 22_000 <= slot < 24_000 else "n2"

    def _add_attempt(self, slot: int, shard: int, node: str, start: float, hangs: bool) -> Attempt:
        token = slot if self.job.mode == "slice" else next(self.tokens)
        attempt = Attempt(f"u/{slot}", shard, 1, token, node, start, start + (20 if hangs else 100), ended=not hangs)
        self.attempts.append(attempt)
        if hangs:
            self.hung.append(HungProcess(self.job.name, attempt.run, token, start + 2_300))
        return attempt

    def _add_row(self, slot: int, outcome: str, token: int, node: str | None) -> None:
        reason = "" if outcome == "succeeded" else "for a reason"
        self.rows.append(
            {"run": f"u/{slot}", "slot": slot, "outcome": outcome, "reason": reason, "token": token, "node": node}
        )

    def violations(self) -> list[str]:
        name = self.job.name
        record = ClusterRecord(
            self.nodes,
            1_500,
            self.phases,
            [self.job],
            {name: "u"},
            {name: self.rows},
            attempts=self.attempts,
            shards=self.shards,
            hung=self.hung,
            stalls=self.stalls,
        )
        self.result = check_modes(record)
        return [violation.text for violation in self.result.violations]

    def row(self, slot: int) -> Row:
        return next(row for row in self.rows if row["slot"] == slot)

    def attempt(self, slot: int, n: int = 0) -> Attempt:
        return [attempt for attempt in self.attempts if attempt.slot_ms == slot][n]

    def add(self, attempt: Attempt, **changes: Any) -> None:
        changes.setdefault("token", next(self.tokens) + 5_000)
        self.attempts.append(replace(attempt, **changes))


@pytest.mark.parametrize("mode", RULES)
def test_a_correct_record_has_no_violation_and_all_its_phases_are_checked(mode: str) -> None:
    record = CorrectRecord(mode)
    assert record.violations() == []
    assert {column for _, column in record.result.checked} == {phase.name for phase in PHASES}


@pytest.mark.parametrize(
    ("mode", "misfire"), [("single", "all"), ("turns", "latest"), ("standby", "skip"), ("slice", "skip")]
)
def test_a_correct_record_of_two_nodes_without_quorum_has_no_violation(mode: str, misfire: str) -> None:
    assert CorrectRecord(mode, ("n1", "n2"), misfire).violations() == []


@pytest.mark.parametrize(("nodes", "allowed"), [(("n1", "n2"), True), (NODES, False)])
def test_a_standby_job_may_leave_a_node_that_has_lost_its_majority(nodes: tuple[str, ...], allowed: bool) -> None:
    record = CorrectRecord("standby", nodes, "skip")
    record.phases[1] = replace(record.phases[1], node="n2")
    record.attempts = [edit(each, node="n1") for each in record.attempts if not 10_000 <= each.slot_ms < 22_000]
    edit(record.attempt(22_000), node="n2")
    assert any("but n1 had not failed" in each for each in record.violations()) != allowed


def test_a_slot_may_be_skipped_if_the_previous_run_ended_a_little_late() -> None:
    record = CorrectRecord("contend")
    drop(record, 6_000), drop(record, 6_000), drop(record, 6_000)
    record.row(6_000).update(outcome="skipped", reason="u/5000 was still running")
    assert any("slot 6000 is skipped" in each for each in record.violations())
    edit(record.attempt(5_000, 2), last_ms=6_150)
    assert record.violations() == []
    edit(record.attempt(5_000, 2), last_ms=6_900)
    assert any("slot 6000 is skipped" in each for each in record.violations())


Change = Callable[[CorrectRecord], object]


def edit(attempt: Attempt, **changes: Any) -> Attempt:
    for name, value in changes.items():
        setattr(attempt, name, value)
    return attempt


def drop(record: CorrectRecord, slot: int, n: int = 0) -> Attempt:
    record.attempts.remove(attempt := record.attempt(slot, n))
    return attempt


#: (mode, a change that makes a correct record wrong, part of the message with which the checker must report it).
VIOLATIONS: list[tuple[str, Change, str]] = [
    ("single", lambda r: r.rows.remove(r.row(5_000)), "slot 5000 is not in the ledger"),
    ("single", lambda r: r.rows.append({**r.row(5_000), "run": "u/x"}), "slot 5000 is in the ledger 2 times"),
    ("single", lambda r: r.rows.append({**r.row(5_000), "run": "u/5500", "slot": 5_500}), "slot 5500 was not due"),
    ("single", lambda r: r.rows.append({**r.row(5_000), "run": "u/60000", "slot": 60_000}), "slot 60000 was not due"),
    ("single", lambda r: r.rows.remove(r.row(5_000)), "ran, but is not in the ledger"),
    ("single", lambda r: r.row(5_000).update(outcome="skipped", reason="x"), "skipped, but it ran"),
    ("single", lambda r: r.row(33_000).update(reason=""), "but has no reason"),
    ("single", lambda r: r.row(5_000).update(outcome="failed"), "is failed (), but its processes cannot fail"),
    ("single", lambda r: r.row(5_000).update(outcome="timed_out"), "is timed_out (), but its processes cannot fail"),
    ("single", lambda r: edit(r.attempt(5_000), start_ms=3_990), "started 1010 ms before its slot"),
    ("single", lambda r: edit(r.attempt(5_000), ended=False), "but that attempt did not finish"),
    ("single", lambda r: r.row(5_000).update(token=7), "but that attempt did not finish"),
    ("single", lambda r: r.hung.__setitem__(0, replace(r.hung[0], died_ms=None)), "was alive after 2000 ms"),
    ("single", lambda r: r.hung.__setitem__(0, replace(r.hung[0], died_ms=36_500)), "was alive after 2000 ms"),
    ("single", lambda r: r.row(HUNG_SLOT_MS).update(outcome="lost"), "hung, but its outcome is lost"),
    ("single", lambda r: (drop(r, 15_000), r.row(15_000).update(outcome="missed")), "slot 15000 is missed"),
    ("single", lambda r: edit(r.attempt(15_000), node="n1"), "ran on n1 5010 ms after n1 was killed"),
    ("single", lambda r: edit(r.attempt(9_000), last_ms=11_600), "ran on n1 1500 ms after"),
    ("single", lambda r: edit(r.attempt(5_000), last_ms=6_020), "still ran when u/6000 started"),
    ("single", lambda r: edit(r.attempt(5_000), overlapped=True), "overlapped another attempt"),
    ("single", lambda r: edit(r.attempt(5_000), token=5), "has token 5, not larger than"),
    ("single", lambda r: edit(r.attempt(5_000), token=r.attempt(6_000).token), "was granted to"),
    ("single", lambda r: r.add(r.attempt(5_000), start_ms=5_500), "attempt 1 came after attempt 1"),
    ("queue", lambda r: edit(r.attempt(5_000), last_ms=6_020), "started u/6000 while u/5000 still ran"),
    ("queue", lambda r: r.add(r.attempt(5_000), node="n2", number=2, start_ms=5_100), "attempt 1 still ran when 2"),
    ("queue", lambda r: r.add(r.attempt(5_000), number=2, start_ms=5_500, overlapped=True), "attempt 1 still ran"),
    ("turns", lambda r: edit(r.attempt(5_000), node=r.attempt(6_000).node), "3 nodes should take turns"),
    ("turns", lambda r: edit(r.attempt(15_000), node=r.attempt(16_000).node), "2 nodes should take turns"),
    ("turns", lambda r: edit(r.attempt(22_000), node="n1"), "got a turn too early"),
    ("turns", lambda r: [edit(each, node="n2") for each in r.attempts if each.slot_ms > 20_000], "but got no turn"),
    ("standby", lambda r: [edit(each, node="n2") for each in r.attempts], "the job started on n2"),
    ("standby", lambda r: edit(r.attempt(5_000), node="n3"), "but n1 had not failed"),
    ("standby", lambda r: edit(r.attempt(20_000), node="n1"), "sooner than after 1000 ms"),
    ("standby", lambda r: [edit(each, node="n2") for each in r.attempts if each.slot_ms > 20_000], "the job did not"),
    ("slice", lambda r: edit(r.attempt(5_000), node="n1"), "belongs to n2, but ran on n1"),
    ("slice", lambda r: r.add(r.attempt(5_000), node="n1"), "ran 2 times"),
    ("slice", lambda r: edit(r.attempt(2_000), last_ms=3_000), "outside its slice"),
    ("slice", lambda r: edit(r.attempt(5_000), start_ms=4_900), "outside its slice"),
    ("slice", lambda r: (drop(r, 5_000), r.row(5_000).update(outcome="missed", reason="x")), "owner n2 was available"),
    ("slice", lambda r: r.row(5_000).update(node="n3"), "its owner n2 was available"),
    ("slice", lambda r: r.row(15_000).update(outcome="lost"), "its owner n1 was down (killed)"),
    ("slice", lambda r: r.add(r.attempt(2_000), run="u/15000", start_ms=15_010), "this node had a fault (killed)"),
    ("contend", lambda r: drop(r, 5_000, 1), "ran on n1 n3 instead of n1 n2 n3"),
    ("contend", lambda r: edit(r.attempt(5_000), last_ms=5_200), "still ran when"),
    ("contend-skip", lambda r: r.add(r.attempt(5_000), start_ms=5_500, node="n2"), "was done, but n2 started it again"),
    ("contend-skip", lambda r: r.add(r.attempt(5_000), start_ms=5_002, ended=False), "ran on n1 n1 instead of"),
    ("sync", lambda r: edit(r.attempt(5_000, 2), start_ms=5_600, last_ms=5_700), "its shards started 590 ms apart"),
    ("sync", lambda r: [edit(r.attempt(5_000, n), ended=False) for n in (0, 1)], "succeeded with 1 of 3 shards"),
    ("sync", lambda r: r.row(5_000).update(outcome="lost"), "is lost with 3 of 3 shards"),
    ("sync", lambda r: edit(r.attempt(5_000), node="n3"), "ran on n3 n2 n3 instead of"),
    ("async", lambda r: [edit(each, ended=False) for each in r.attempts if each.slot_ms == 5_000], "did not finish"),
    ("async", lambda r: r.row(5_000).update(outcome="lost"), "is lost with 3 of 3 shards, quorum any"),
    ("async", lambda r: drop(r, 15_000), "ran on n3 instead of n2 n3"),
    ("rolling", lambda r: edit(r.attempt(5_000, 1), ended=False), "succeeded with 2 of 3 shards, quorum all"),
    ("rolling", lambda r: edit(r.attempt(5_000, 1), ended=False), "continued after a shard that did not finish"),
    ("rolling", lambda r: edit(r.attempt(5_000), node="n3"), "not in the job's order"),
]  # fmt: skip


@pytest.mark.parametrize(
    ("mode", "change", "found"), VIOLATIONS, ids=[f"{mode}: {found}" for mode, _, found in VIOLATIONS]
)
def test_the_checker_finds_each_kind_of_violation(mode: str, change: Change, found: str) -> None:
    record = CorrectRecord(mode)
    change(record)
    assert any(found in each for each in record.violations()), record.violations()


#: Violations in a cluster of two nodes, one of which was killed. Each has the job's mode, its misfire policy, the
#: change that puts the violation into a correct record, and a part of the checker's message.
NO_QUORUM_VIOLATIONS: list[tuple[str, str, Change, str]] = [
    (
        "single",
        "all",
        lambda r: (drop(r, 15_000), r.row(15_000).update(outcome="missed")),
        "6 of 7 missed slots ran",
    ),
    ("turns", "latest", lambda r: [r.row(at).update(outcome="succeeded") for at in (15_000, 16_000)], "2 of 7 missed"),
    ("standby", "skip", lambda r: r.row(16_000).update(outcome="succeeded"), "1 of 7 missed"),
    (
        "single",
        "all",
        lambda r: edit(r.attempt(14_000), start_ms=14_010),
        "ran on n2 without a quorum 4010 ms after n1 was killed",
    ),
]


def test_the_checker_finds_slices_on_a_node_with_a_wrong_clock() -> None:
    record = CorrectRecord("slice")
    record.phases[1] = replace(record.phases[1], fault=WRONG_CLOCK)
    assert record.violations() == []
    record.add(record.attempt(2_000), run="u/15000", start_ms=15_010)
    assert any("started on n1, although this node had a fault (wrong clock)" in each for each in record.violations())


def test_a_slot_missed_while_the_machine_stalled_is_no_violation() -> None:
    record = CorrectRecord("single")
    record.row(5_000).update(outcome="missed", reason="x")
    drop(record, 5_000)
    assert record.violations() == ["slot 5000 is missed (x) in phase no fault, despite a quorum"]
    record.stalls = [(4_900.0, 5_300.0)]
    assert record.violations() == []


@pytest.mark.parametrize(("mode", "misfire", "change", "found"), NO_QUORUM_VIOLATIONS)
def test_the_checker_finds_violations_without_a_quorum(mode: str, misfire: str, change: Change, found: str) -> None:
    record = CorrectRecord(mode, ("n1", "n2"), misfire)
    change(record)
    assert any(found in each for each in record.violations()), record.violations()


def test_a_rolling_run_may_go_on_after_a_lost_shard_was_done_again() -> None:
    """Without a majority no lease ends. So a node of two that was killed during its shard is back within its lease."""
    record = CorrectRecord("rolling")
    lost = record.attempt(9_000)
    for later in record.attempts:
        if later.slot_ms == 9_000 and later is not lost:
            later.start_ms, later.last_ms = later.start_ms + 150, later.last_ms + 150
    record.add(lost, number=2, start_ms=9_120, last_ms=9_220)
    lost.ended = False
    assert not [each for each in record.violations() if "continued after" in each]


def test_a_stall_makes_a_phase_last_until_another_slot_is_checked() -> None:
    job, stalls = Job("job", "single", 1_000, to_ms=10_000), [(1_100.0, 1_500.0)]
    assert has_checked_slot(job, 500, 2_000, [])
    assert [has_checked_slot(job, 500, to_ms, stalls) for to_ms in (2_000, 3_800, 3_801)] == [False, False, True]
