"""A simulated leader, nodes and log: each slot has one outcome, and no run has two processes at once."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from random import Random
from traceback import format_exception

import pytest

from peercron.core.apply import apply
from peercron.core.apply.queues import queue_deliveries
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob, ResumeJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import (
    NEVER_STARTED,
    AttemptFinished,
    AttemptReady,
    AttemptStarted,
    CancelRun,
    Contend,
    RunJob,
)
from peercron.core.model.policies import (
    Concurrency,
    Guarantee,
    Losers,
    Misfire,
    MisfirePolicy,
    Mode,
    Overlap,
    Quorum,
    Retry,
)
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import CronTrigger, EveryTrigger
from peercron.core.planner import planner
from peercron.core.planner.planner import Planner
from peercron.core.reasons import code_of, parts_of
from peercron.core.reconciler import attempts
from peercron.core.reconciler.assignments import assignments, attempt_rows
from peercron.core.reconciler.attempts import (
    CancelUnstarted,
    JoinContest,
    ReportReady,
    ReportStart,
    Start,
    StartPrepared,
    Stop,
    decide,
)
from peercron.core.schedule.slots import slots_between
from tests.core.builders import NOW, definition, info, internal_error
from tests.core.invariants import History

#: Jobs that are never edited, so their ledgers can be compared with their schedules.
STEADY = {
    "cron": definition("cron", trigger=CronTrigger("*/5 * * * * *"), overlap=Overlap.QUEUE_ALL),
    "each": definition("each", trigger=EveryTrigger(1_000), jitter_ms=500, retry=Retry(3, base_ms=700)),
    "once": definition("once", trigger=EveryTrigger(1_500), guarantee=Guarantee.AT_MOST_ONCE, overlap=Overlap.ALLOW),
    "all": definition("all", trigger=EveryTrigger(2_000), misfire=Misfire(MisfirePolicy.ALL), overlap=Overlap.REPLACE),
    "turns": definition("turns", trigger=EveryTrigger(2_500), mode=Mode.TURNS),
    "first": definition("first", trigger=EveryTrigger(2_500), mode=Mode.CONTEND, losers=Losers.SKIP),
    "each-in-turn": definition("each-in-turn", trigger=EveryTrigger(5_000), mode=Mode.CONTEND),
    "together": definition("together", trigger=EveryTrigger(3_000), mode=Mode.PARALLEL, sync=True),
    "rolling": definition("rolling", trigger=EveryTrigger(5_000), mode=Mode.PARALLEL, order=("c", "a", "b")),
    "two": definition("two", trigger=EveryTrigger(3_500), mode=Mode.PARALLEL, count=2, retry=Retry(2, base_ms=2_000)),
    "mails": definition("mails", mode=Mode.QUEUE, queue="default/q", overlap=Overlap.ALLOW, concurrency=Concurrency(1)),
    "most": definition("most", trigger=EveryTrigger(4_000), mode=Mode.PARALLEL, sync=True, quorum=Quorum.MAJORITY),
}
#: The pauses of a queue item after a failed run, as docs/coordination.md promises them. The last one repeats.
PROMISED_PAUSES_MS = (5_000, 30_000, 180_000, 900_000)


@dataclass(frozen=True)
class ItemPause:
    """The promise to a run in mode queue that has failed: when it gets its next attempt."""

    #: How many attempts the run had when the pause began.
    attempts: int
    earliest_ms: int
    #: Lost attempts are deliveries too, so they may lengthen the pause.
    latest_ms: int


@dataclass
class Node:
    name: str
    session: int = 1
    up: bool = True
    #: (run, token) -> whether the process is running. False: it has ended, and its result is not committed yet.
    running: dict[tuple[str, int], bool] = field(default_factory=dict)
    announced: set[tuple[str, int]] = field(default_factory=set)
    #: (run, token) of the prepared shards that wait until all shards of their run can start together.
    held: set[tuple[str, int]] = field(default_factory=set)


class Play:
    def __init__(self, dice: Random) -> None:
        self.dice, self.now_ms = dice, NOW
        self.state, self.history = ClusterState(), History()
        self.nodes = [Node(name) for name in "abc"]
        self.log: list[Command] = []
        self.spawned: dict[str, int] = {}
        self.started_at: dict[str, int] = {}
        #: Run -> the pause that its item is in.
        self.item_pauses: dict[str, ItemPause] = {}
        self.problems: list[str] = []
        for node in self.nodes:
            self.apply(OpenSession(info(node.name), 1))
        for steady in STEADY.values():
            self.apply(PutJob(steady))
        self.planner = Planner(self.state)

    def apply(self, command: Command) -> None:
        verdict = apply(self.state, command, self.now_ms)
        self.problems += self.history.violations(self.state)
        self.follow_item_pauses()
        if error := internal_error(self.state, verdict):
            self.problems += [f"internal error in {command}:", *format_exception(error)]
        if hasattr(self, "planner"):
            # Sometimes the result is lost, and the planner learns that the outcome is unknown.
            self.planner.settle(command, verdict if self.dice.random() < 0.9 else None)

    def follow_item_pauses(self) -> None:
        """Note the pauses that have just begun, and check those that have just ended. Reads no time from an item."""
        live = [self.state.runs[run_id] for run_id in self.state.live_runs.get(self.mails_uid, ())]
        before, self.item_pauses = self.item_pauses, {}
        for run in live:
            pause = before.get(run.id)
            if pause is not None and pause.attempts == len(run.attempts):
                self.item_pauses[run.id] = pause
            elif pause is not None and self.now_ms < pause.earliest_ms:
                self.problems.append(f"run {run.id} is tried again {pause.earliest_ms - self.now_ms} ms too early")
            elif run.attempts and run.attempts[-1].state is AttemptState.FAILED:
                failures = sum(attempt.state is AttemptState.FAILED for attempt in run.attempts)
                ends_ms = [self.now_ms + PROMISED_PAUSES_MS[:nth][-1] for nth in (failures, len(run.attempts))]
                self.item_pauses[run.id] = ItemPause(len(run.attempts), *ends_ms)

    @property
    def mails_uid(self) -> str:
        return self.state.job_uids.get("default/mails", "")

    def turn(self) -> None:
        self.dice.choice((
            self.pass_time, self.plan, self.plan, self.commit, self.commit, self.commit, self.commit,
            self.step_node, self.step_node, self.step_node, self.end_process, self.end_process,
            self.lose_or_repeat, self.change_leader, self.lose_node, self.return_node, self.act_as_user,
        ))()  # fmt: skip

    def pass_time(self) -> None:
        self.now_ms += self.dice.choice((0, 10, 100, 300, 300, 300, 1_000, 1_000, 1_000, self.long_ms()))

    def long_ms(self) -> int:
        """Return 1 ms, or sometimes 20 s. Nothing is planned in these 20 s, as if there were no leader."""
        return self.dice.choice((1, 1, 1, 20_000))

    def plan(self) -> None:
        due_ms = self.planner.next_due_ms()
        commands = self.planner.plan(self.now_ms)
        if commands and (due_ms is None or due_ms > max(self.now_ms, self.state.now_ms)):
            self.problems.append(f"{commands} were proposed before {due_ms}, the planner's next due instant")
        self.log += commands

    def commit(self) -> None:
        """Commit proposals, usually in order."""
        for _ in range(min(len(self.log), self.dice.randrange(1, 8))):
            self.apply(self.log.pop(0 if self.dice.random() < 0.8 else self.dice.randrange(len(self.log))))

    def lose_or_repeat(self) -> None:
        """Repeat a proposal or lose it.

        Reports that an attempt or a session has begun or ended are never lost here, because real nodes repeat them.
        """
        if not self.log:
            return
        command = self.dice.choice(self.log)
        if self.dice.random() < 0.5:
            self.log.append(command)
        elif not isinstance(command, AttemptFinished | AttemptStarted | OpenSession | ExpireSession):
            self.log.remove(command)
            self.planner.settle(command, None)

    def change_leader(self) -> None:
        """Replace the planner. Proposals of the old leader may still be committed."""
        self.planner.close()
        self.planner = Planner(self.state, leading_since_ms=self.dice.choice((0, self.now_ms)))

    def lose_node(self) -> None:
        """Sometimes disconnect a node, and let its session expire. By then, the node has killed its processes."""
        node = self.dice.choice(self.nodes)
        if node.up and self.dice.random() < 0.3:
            node.up, node.running = False, {}
            self.log.append(ExpireSession(f"id-{node.name}", node.session))

    def return_node(self) -> None:
        node = self.dice.choice(self.nodes)
        if not node.up:
            node.up, node.session = True, node.session + 1
            self.log.append(OpenSession(info(node.name), node.session))

    def step_node(self) -> None:
        node = self.dice.choice(self.nodes)
        if node.up:
            for instruction in decide(assignments(self.state, f"id-{node.name}", node.session), node.running):
                self.obey(node, instruction)

    def obey(self, node: Node, instruction: attempts.Instruction) -> None:
        match instruction:
            case Start(run_id, token, held=True):
                node.running[run_id, token] = True
                node.held.add((run_id, token))
            case ReportReady(run_id, token):
                self.log.append(AttemptReady(run_id, token))
            case StartPrepared(run_id, token):
                if (run_id, token) in node.held:
                    node.held.remove((run_id, token))
                    self.started_at[run_id] = self.state.index
                    self.log.append(AttemptStarted(run_id, token, self.now_ms))
            case JoinContest(run_id):
                self.log.append(Contend(run_id, f"id-{node.name}", node.session))
            case Start(run_id, token) if self.dice.random() < 0.1:  # the lease of the node has ended
                node.running[run_id, token] = False
                lost = AttemptFinished(run_id, token, AttemptState.LOST, self.now_ms, started_ms=NEVER_STARTED)
                self.log.append(lost)
            case Start(run_id, token):
                self.spawn(node, run_id, token, attempt_rows(self.state, run_id).definition.guarantee)
                self.log.append(AttemptStarted(run_id, token, self.now_ms))
            case ReportStart(run_id, token):
                if (run_id, token) not in node.announced:
                    node.announced.add((run_id, token))
                    self.log.append(AttemptStarted(run_id, token, self.now_ms))
            case CancelUnstarted(run_id, token):
                self.log.append(AttemptFinished(run_id, token, AttemptState.CANCELLED, self.now_ms))
            case Stop(run_id, token):
                self.report(node, (run_id, token), AttemptState.CANCELLED)

    def spawn(self, node: Node, run_id: str, token: int, guarantee: Guarantee) -> None:
        row = self.state.runs[run_id]
        one_at_a_time = row.definition and (row.definition.mode is Mode.CONTEND or row.definition.order)
        alone = row.parent if one_at_a_time else run_id
        alive = [
            other.name
            for other in self.nodes
            for key, is_alive in other.running.items()
            if (key[0].partition("#")[0] if one_at_a_time else key[0]) == alone and is_alive
        ]
        if alive:
            self.problems.append(f"run {run_id} is started on {node.name} while it still runs on {alive}")
        self.spawned[run_id] = self.spawned.get(run_id, 0) + 1
        if guarantee is Guarantee.AT_MOST_ONCE and self.spawned[run_id] > 1:
            self.problems.append(f"run {run_id} was started {self.spawned[run_id]} times")
        node.running[run_id, token] = True

    def end_process(self) -> None:
        node = self.dice.choice(self.nodes)
        if node.running:
            ends = (AttemptState.SUCCEEDED, AttemptState.SUCCEEDED, AttemptState.FAILED, AttemptState.LOST)
            self.report(node, self.dice.choice(list(node.running)), self.dice.choice(ends))

    def report(self, node: Node, key: tuple[str, int], outcome: AttemptState) -> None:
        if node.running[key]:
            node.running[key] = False
            self.log.append(AttemptFinished(*key, outcome, self.now_ms))
        elif not any(
            isinstance(command, AttemptFinished) and (command.run_id, command.token) == key for command in self.log
        ):
            del node.running[key]

    def act_as_user(self) -> None:
        """Propose what a user may do: edit, delete, run, pause or resume a job, or cancel a run."""
        key = f"default/{self.dice.choice(('mine', *STEADY))}"
        live = [run_id for run_ids in self.state.live_runs.values() for run_id in run_ids] or ["1/1"]
        edited = definition(
            "mine",
            trigger=EveryTrigger(self.dice.choice((1_000, 1_700))),
            overlap=self.dice.choice(tuple(Overlap)),
            guarantee=self.dice.choice(tuple(Guarantee)),
            nodes=self.dice.choice(((), ("a",), ("c",))),
            retry=self.dice.choice((Retry(), Retry(2, base_ms=3_000))),
        )
        self.log.append(self.dice.choice((
            PutJob(edited), PutJob(edited), DeleteJob("default/mine"), CancelRun(self.dice.choice(live)),
            RunJob(key), PauseJob(key), ResumeJob(key), ResumeJob(key),
        )))  # fmt: skip

    def settle_down(self) -> None:
        """Let all nodes return, and continue until all due slots have an outcome and all runs have ended.

        There are no user actions in this phase. Time stands still, unless the only work left is a run that must wait
        before it starts. Then time jumps to the next instant at which something is due, or to the promised end of the
        pause of a queue item. An item that waits longer than promised is left over.
        """
        self.log.append(ResumeJob("default/mails"))  # a paused job receives no items
        for _ in range(400):
            for node in self.nodes:
                self.dice = Random(1)
                if not node.up:
                    node.up, node.session = True, node.session + 1
                    self.log.append(OpenSession(info(node.name), node.session))
                for instruction in decide(assignments(self.state, f"id-{node.name}", node.session), node.running):
                    self.obey(node, instruction)
                for key in list(node.running):
                    self.report(node, key, AttemptState.SUCCEEDED)
            self.plan()
            due_ms = self.planner.next_due_ms()
            if not self.log and (due_ms is None or due_ms > self.now_ms):
                promised_ms = min((pause.latest_ms for pause in self.item_pauses.values()), default=0)
                if due_ms is not None and any(run.not_before_ms for run in self.state.runs.values()):
                    self.now_ms = due_ms
                elif promised_ms > self.now_ms:
                    self.now_ms = promised_ms
                else:
                    return
            while self.log:
                self.apply(self.log.pop(0))
        self.problems.append(f"the cluster does not become idle: {self.log}")

    def decided(self, uid: str, due: tuple[int, ...]) -> set[int]:
        """Return the slots that the ledger has ever listed. Some entries stand for all slots since an instant."""
        entries = [entry for entry in self.history.outcomes.values() if entry.run_id.startswith(f"{uid}/")]
        slots = {entry.slot_ms for entry in entries if entry.run_id.endswith(f"/{entry.slot_ms}")}
        for entry in entries:
            if code_of(entry.reason) == "stands_for_all":
                since_ms = int(parts_of(entry.reason)[2])
                slots |= {slot for slot in due if since_ms < slot < entry.slot_ms}
        return slots

    def judge(self) -> list[str]:
        if self.state.live_runs:
            self.problems.append(f"runs are left: {self.state.live_runs}")
        for name, steady in STEADY.items():
            uid = self.state.job_uids[f"default/{name}"]
            due = slots_between(steady.trigger, NOW, self.state.cursors[uid].after_ms, uid, 10**6)
            if set(due) != self.decided(uid, due):
                self.problems.append(f"the ledger of {name} does not have exactly the slots that were due")
            if self.now_ms - self.state.cursors[uid].after_ms >= 5_000:
                self.problems.append(f"the cursor of {name} does not advance")
        return self.problems


def play(seed: int, turns: int = 1_000, scene: type[Play] = Play) -> list[str]:
    played = scene(Random(seed))
    for _ in range(turns):
        played.turn()
        if played.problems:
            return played.problems
    played.settle_down()
    return played.judge()


@pytest.mark.parametrize(
    "seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(2, 40))]
)
def test_every_slot_is_decided_once_and_no_run_has_two_processes(seed: int) -> None:
    assert play(seed) == []


@pytest.mark.parametrize("seed", range(2))
def test_a_leader_that_has_not_examined_all_jobs_yet_repeats_no_slot(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(planner, "JOBS_SEEN_PER_PLAN_MAX", 1)
    assert play(seed) == []


class UnstableNodes(Play):
    """A cluster whose nodes are lost and return all the time."""

    def pass_time(self) -> None:
        super().pass_time()
        self.lose_node()
        self.return_node()


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(1, 12))])
def test_no_slot_is_repeated_while_nodes_join_and_leave(seed: int) -> None:
    assert play(seed, scene=UnstableNodes) == []


class NoAccidents(Random):
    def random(self) -> float:
        return 0.5


class Scene(Play):
    """A cluster in which only the test causes faults."""

    def __init__(self) -> None:
        super().__init__(NoAccidents())

    def step_nodes(self) -> None:
        for node in self.nodes:
            for instruction in decide(assignments(self.state, f"id-{node.name}", node.session), node.running):
                self.obey(node, instruction)

    def work(self, after_ms: int = 0) -> None:
        """Let time pass, commit all that is due, and let the nodes act once."""
        self.now_ms += after_ms
        self.plan()
        while self.log:
            self.apply(self.log.pop(0))
            self.plan()
        self.step_nodes()

    def verdict(self) -> str:
        self.settle_down()
        return "; ".join(self.judge())


def sessions_end_before_the_starts_are_reported(*, processes_survive: bool = False) -> str:
    scene = Scene()
    scene.work(2_000)
    scene.log.clear()
    for node in scene.nodes:
        scene.apply(ExpireSession(f"id-{node.name}", node.session))
        node.session, node.running = node.session + 1, node.running if processes_survive else {}
        scene.log.append(OpenSession(info(node.name), node.session))
    scene.work()
    return scene.verdict()


def seven_seconds_pass() -> str:
    scene = Scene()
    for _ in range(7):
        scene.work(1_000)
    return scene.verdict()


def the_run_of_an_item_fails() -> str:
    scene = Scene()
    scene.work(1_000)
    for node in scene.nodes:
        for key in [key for key in node.running if key[0].startswith(f"{scene.mails_uid}/")]:
            scene.report(node, key, AttemptState.FAILED)
    return scene.verdict()


@pytest.mark.parametrize(
    "scene", [sessions_end_before_the_starts_are_reported, seven_seconds_pass, the_run_of_an_item_fails]
)
def test_nothing_is_noticed_while_no_rule_is_broken(scene) -> None:
    assert scene() == ""


def test_a_process_that_starts_before_its_start_is_recorded_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    def hasty(attempt, here):  # type: ignore[no-untyped-def]
        return None if here or attempt.cancel_reason else Start(attempt.run_id, attempt.token)

    monkeypatch.setattr(attempts, "_next_instruction", hasty)
    assert "was started 2 times" in sessions_end_before_the_starts_are_reported()


class MissingLeader(Play):
    """A cluster that sometimes has no leader for so long that the ledger cannot list every slot."""

    def long_ms(self) -> int:
        return self.dice.choice((1, 20_000, 600_000, 2_000_000))


@pytest.mark.parametrize("seed", range(2))
def test_slots_of_a_long_time_without_a_leader_are_decided_once(seed: int) -> None:
    assert play(seed, turns=150, scene=MissingLeader) == []


def test_processes_that_outlive_their_session_are_noticed() -> None:
    assert "while it still runs on" in sessions_end_before_the_starts_are_reported(processes_survive=True)


def test_a_planner_that_forgets_a_slot_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    next_fire = planner.next_fire

    def forgetful(*args, **times):  # type: ignore[no-untyped-def]
        fire = next_fire(*args, **times)
        return replace(fire, slots=()) if len(fire.slots) == 1 and fire.slots[0] % 7_000 == 0 else fire

    monkeypatch.setattr(planner, "next_fire", forgetful)
    assert "does not have exactly the slots" in seven_seconds_pass()


@pytest.mark.parametrize(("pause_ms", "expected"), [(0, "too early"), (3_600_000, "runs are left")])
def test_an_item_that_pauses_for_another_time_than_promised_is_noticed(
    pause_ms: int, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queue_deliveries, "item_pause_ms", lambda retry, deliveries: pause_ms)
    assert expected in the_run_of_an_item_fails()
