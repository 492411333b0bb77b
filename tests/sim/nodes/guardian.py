"""A simulated guardian in virtual time. The guardian is the process that starts and ends the attempts of a node.

It exchanges the real messages (`peercron.execution.guardian.protocol`) with the real supervisor. It uses its host's
clock, and runs even while the node is paused. It follows the rules of a real guardian:

- The node's lease has two deadlines, `stop_at` and `kill_at`. Attempts start only before `stop_at`. An attempt that
  still runs then gets SIGTERM. SIGKILL follows after its grace period, but at `kill_at` at the latest.
- An attempt with deadlines of its own (`until`) follows these instead of the lease.
- An attempt with `keep` needs the lease only to start, and may outlive it.
- An extended attempt gets both signals `lost_after` later.
- When the node dies, every other attempt gets SIGTERM at once, and SIGKILL after its grace period at the latest.
- The guardian keeps the extended attempts and their results for the next node, which adopts them.
"""

from __future__ import annotations

import asyncio
import json
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from peercron.execution.constants import LAST_LEASE_S
from peercron.execution.guardian_client.restart import GuardianRestarter
from peercron.execution.interfaces import AttemptResult, ExecutionConfig
from peercron.execution.outputs.pruner import OutputPruner
from peercron.execution.outputs.syncer import OutputSyncer
from peercron.execution.supervisor import Supervisor

if TYPE_CHECKING:
    from tests.sim.nodes.host import Process

#: How long a message between node and guardian takes.
LINE_S = 0.000_3
#: How late a guardian may wake up.
LATE_S = 0.004
#: How many attempts a node may run at once. The limit is low, so that a few hundred jobs are enough to reach it.
PLACES = 40
#: How long the start of a guardian takes.
START_S = 0.05


@dataclass(slots=True)
class AttemptRecord:
    """An attempt that ran on a host. `start_s` and `end_s` are simulation time."""

    run_id: str
    job_key: str
    n: int
    token: int
    host: str
    start_s: float
    end_s: float = math.inf
    #: True: the command ended with exit code 0.
    succeeded: bool = False
    #: True: the attempt may outlive the lease of its node.
    keep: bool = False
    #: The shard index, as the command gets it.
    shard: int = 0
    #: The number of shards, as the command gets it. 0: the run has none.
    shards: int = 0
    #: True: the command ended with an exit code other than 0.
    failed: bool = False
    #: True: its machine, its guardian or its node died while the attempt ran.
    struck: bool = False
    #: True: the attempt is a slice, which needs no session.
    is_slice: bool = False
    #: The variables of the command, and the results of earlier steps as JSON.
    variables: dict[str, str] = field(default_factory=dict, repr=False)
    results: str = field(default="{}", repr=False)
    #: What the command leaves for later steps if it succeeds. `Cluster.on_begin` may set it.
    result: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class PreparedAttempt:
    """An attempt that was prepared on its host and waited for its release."""

    run_id: str
    token: int
    host: str
    at_s: float


class Attempt:
    """A live attempt, with the time and the reason of its planned end. Times are seconds on the clock of its host."""

    def __init__(self, order: dict[str, Any], ran: AttemptRecord, duration_s: float, code: int, term_s: float) -> None:
        self.order, self.ran, self.duration_s, self.code, self.term_s = order, ran, duration_s, code, term_s
        self.key = order["key"]
        self.held = bool(order["held"])
        self.lost_after_s: float = order.get("lost_after_s", 0.0)
        self.kill_at = math.inf
        self.end_s = math.inf
        self.timeout_at = math.inf
        self.planned_end: tuple[str, str] | None = None
        self.lease_ended = False
        self.started_ms: int | None = None

    def describe(self) -> dict[str, Any]:
        facts = {"attempt": self.order["attempt"], "lost_after_s": self.lost_after_s, "keep": self.ran.keep}
        return {"is": "holds", "key": self.key, **facts}


class Guardian:
    """A guardian that the process of a node has started."""

    def __init__(self, process: Process) -> None:
        self._process, self._host, self._time = process, process.host, process.host.cluster.time
        self._stop_at = self._kill_at = -math.inf
        self.attempts: dict[str, Attempt] = {}
        #: Key -> the messages `holds` and `ended` of an extended attempt that the node has not forgotten.
        self.results: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {}
        self._leaving = self.dead = False
        self._has_node = True
        self._watch_s = math.inf

    @property
    def now(self) -> float:
        return self._host.local_s(self._time.now_s)

    @property
    def gone(self) -> bool:
        """Whether the guardian is dead, or is closing and has no attempts left."""
        return self.dead or (self._leaving and not self.attempts)

    def hear(self, order: dict[str, Any]) -> None:
        if self.dead:
            return
        match order["do"]:
            case "launch":
                self._launch(order["launch"])
            case "release":
                self._release(self.attempts.get(order["key"]))
            case "lease":
                self._stop_at, self._kill_at = order["stop_at"], max(order["stop_at"], order["kill_at"])
            case "stop":
                if order["key"] in self.attempts:
                    self._end(self.attempts[order["key"]], "cancelled", order["reason"])
            case "end_all":
                self._end_all(order["reason"], keep=True)
            case "extend":
                if attempt := self.attempts.get(order["key"]):
                    attempt.lost_after_s = max(attempt.lost_after_s, order["lost_after_s"])
            case "end_unextended":
                self._end_all(order["reason"], keep=True, extended=False)
            case "forget":
                self.results.pop(order["key"], None)
            case "detach":
                self._end_all(order["reason"], keep=False, extended=False, grace_s=order["grace_s"])
            case "close":
                self._leaving = True
                self.results.clear()
                self._end_all(order["reason"], keep=False, grace_s=order["grace_s"])
        self._keep_time()

    def lose_node(self) -> None:
        if not self.dead:
            self._leaving, self._has_node = True, False
            if self._stop_at == math.inf:
                self._stop_at, self._kill_at = self.now, self.now + LAST_LEASE_S
            self._mark_struck()
            self._end_all("the node died", keep=False, extended=False)
            self._keep_time()

    @property
    def can_be_adopted(self) -> bool:
        """Whether the guardian has lost its node, and all of its attempts that are not extended are dead."""
        return not self._has_node and all(attempt.lost_after_s for attempt in self.attempts.values())

    def adopt(self, process: Process) -> list[dict[str, Any]]:
        """Connect to the next node. Returns the first messages to it."""
        self._process, self._has_node = process, True
        kept = [line for lines in self.results.values() for line in lines]
        begun = [each for each in self.attempts.values() if each.started_ms is not None]
        starts = [{"is": "started", "key": each.key, "started_ms": each.started_ms} for each in begun]
        return [*(attempt.describe() for attempt in self.attempts.values()), *starts, *kept]

    def die(self) -> None:
        """Die, because of SIGKILL or a power failure. The attempts die too."""
        self.dead = True
        self._mark_struck()
        for attempt in list(self.attempts.values()):
            self._remove_attempt(attempt, report=False)

    def _mark_struck(self) -> None:
        for attempt in self.attempts.values():
            attempt.ran.struck = True

    def _say(self, line: dict[str, Any]) -> None:
        self._process.hear_guardian(self, line)

    def _launch(self, order: dict[str, Any]) -> None:
        if order["key"] in self.attempts:
            return
        until = order["until"]
        if self._leaving or self.now >= (until[0] if until else self._stop_at):
            why = "its deadline passed" if until else "the node has no lease"
            reason = f"not started: {'the node is stopping' if self._leaving else why}"
            self._say_ended(order["key"], "lost", reason, None, None, never_started=True)
            return
        if self._host.cluster.refuses(order["argv"]):
            self._say_ended(order["key"], "failed", "there is no such program", 127, None)
            return
        variables = order["variables"]
        ran = AttemptRecord(
            variables["PEERCRON_RUN_ID"],
            variables["PEERCRON_JOB"],
            int(variables["PEERCRON_ATTEMPT"]),
            int(variables["PEERCRON_FENCING_TOKEN"]),
            self._host.name,
            self._time.now_s,
            keep=order["keep"] and not order["until"],
            is_slice=bool(order["until"]),
            shard=int(variables.get("PEERCRON_SHARD_INDEX", 0)),
            shards=int(variables.get("PEERCRON_SHARD_COUNT", 0)),
            variables=variables,
            results=order.get("results", "{}"),
        )
        duration_s, code, term_s = self._host.cluster.task(order["argv"])
        attempt = Attempt(order, ran, duration_s, code, term_s)
        self.attempts[attempt.key] = attempt
        if attempt.held:
            self._host.cluster.prepared(PreparedAttempt(ran.run_id, ran.token, ran.host, self._time.now_s))
            self._say({"is": "held", "key": attempt.key})
        else:
            self._begin(attempt)

    def _release(self, attempt: Attempt | None) -> None:
        if attempt is not None and attempt.held and attempt.planned_end is None:
            attempt.held = False
            self._begin(attempt)

    def _begin(self, attempt: Attempt) -> None:
        """Start the command. Its timeout counts from now."""
        attempt.ran.start_s = self._time.now_s
        attempt.end_s = self.now + attempt.duration_s
        attempt.started_ms = self._host.wall_ms()
        if attempt.order["timeout_s"]:
            attempt.timeout_at = self.now + attempt.order["timeout_s"]
        self._host.cluster.began(attempt.ran)
        self._say({"is": "started", "key": attempt.key, "started_ms": attempt.started_ms})

    def _end(self, attempt: Attempt, outcome: str, reason: str, kill_at: float = math.inf) -> None:
        """Send SIGTERM now, and SIGKILL at `kill_at` or after the grace period, whichever comes first."""
        now = self.now
        if attempt.planned_end is None:
            attempt.planned_end = (outcome, reason)
            attempt.end_s = now if attempt.held else now + attempt.term_s
        attempt.kill_at = min(attempt.kill_at, kill_at, now + attempt.order["grace_s"])

    def _end_all(self, reason: str, *, keep: bool, extended: bool = True, grace_s: float = math.inf) -> None:
        for attempt in self.attempts.values():
            if not (keep and attempt.order["keep"]) and (extended or not attempt.lost_after_s):
                self._end(attempt, "lost", reason, kill_at=self.now + grace_s)

    def _keep_time(self) -> None:
        """Handle all timeouts that are due, and schedule the next check."""
        now, due = self.now, math.inf
        for attempt in list(self.attempts.values()):
            if attempt.timeout_at <= now and attempt.planned_end is None:
                self._end(attempt, "timed_out", "timed out")
            may_live, must_die = self._lease(attempt)
            if may_live <= now and not attempt.lease_ended:
                attempt.lease_ended = True
                own = bool(attempt.order["until"])
                why = ("timed_out", "its deadline passed") if own else ("lost", "the node's lease ended")
                self._end(attempt, *why, kill_at=must_die)
            if min(attempt.end_s, attempt.kill_at) <= now:
                self._remove_attempt(attempt, report=True)
                continue
            lease_at = math.inf if attempt.lease_ended else may_live
            timeout_at = attempt.timeout_at if attempt.planned_end is None else math.inf
            due = min(due, attempt.end_s, attempt.kill_at, lease_at, timeout_at)
        if due < math.inf:
            self._wake(self._host.world_s(due) + self._host.cluster.rng.uniform(0, LATE_S))

    def _lease(self, attempt: Attempt) -> tuple[float, float]:
        """Return when the attempt gets (SIGTERM, SIGKILL).

        An attempt with its own deadline ends at this deadline. An attempt with `keep` may outlive the lease of its
        node. All others end `lost_after` after the lease.
        """
        if attempt.order["until"]:
            stop_at, kill_at = attempt.order["until"]
            return stop_at, kill_at
        if attempt.order["keep"] and self._has_node:
            return math.inf, math.inf
        return self._stop_at + attempt.lost_after_s, self._kill_at + attempt.lost_after_s

    def _wake(self, when_s: float) -> None:
        if when_s < self._watch_s or self._watch_s <= self._time.now_s:
            self._watch_s = when_s
            self._time.at(when_s, lambda: None if self.dead or self._watch_s != when_s else self._keep_time())

    def _remove_attempt(self, attempt: Attempt, *, report: bool) -> None:
        """Remove an attempt whose processes are all dead. With `report`, tell the node its result."""
        del self.attempts[attempt.key]
        by_itself = attempt.planned_end is None and attempt.end_s <= self.now
        if not attempt.held:
            attempt.ran.end_s = self._time.now_s
            attempt.ran.succeeded = by_itself and attempt.code == 0
            attempt.ran.failed = by_itself and attempt.code != 0
            self._host.cluster.ended(attempt.ran)
        if not report:
            return
        if by_itself:
            outcome, reason = ("succeeded", "") if attempt.code == 0 else ("failed", f"exit code {attempt.code}")
            left = {"result": attempt.ran.result} if attempt.ran.result and attempt.code == 0 else {}
            ended = self._say_ended(attempt.key, outcome, reason, attempt.code, attempt.started_ms, **left)
        else:
            assert attempt.planned_end is not None
            ended = self._say_ended(attempt.key, *attempt.planned_end, None, attempt.started_ms)
        if attempt.lost_after_s and ended["outcome"] != "lost":
            self.results[attempt.key] = attempt.describe(), ended

    def _say_ended(
        self, key: str, outcome: str, reason: str, code: int | None, started_ms: int | None, **more: bool | str
    ) -> dict[str, Any]:
        line = {"key": key, "outcome": outcome, "reason": reason, "exit_code": code, "started_ms": started_ms} | more
        ended = {"is": "ended", **line, "finished_ms": self._host.wall_ms(), "output_tail": ""}
        self._say(ended)
        return ended


class SimGuardianRestarter(GuardianRestarter):
    """Uses the simulated guardian instead of a process."""

    def __init__(self, process: Process, real: GuardianRestarter) -> None:
        self._process, self._on_message, self._on_dead, self._on_ready = (
            process,
            real._on_message,
            real._on_dead,
            real._on_ready,
        )
        self.guardian: Guardian | None = None
        #: The guardians of earlier processes -> the keys of the attempts that this process has adopted from them.
        self.old: dict[Guardian, set[str]] = {}

    @property
    def guardian_pid(self) -> int | None:
        return None

    async def start(self) -> None:
        host = self._process.host
        while not all(guardian.can_be_adopted for guardian in host.old_guardians()):
            await asyncio.sleep(0.02)
        for guardian in host.old_guardians():
            lines = guardian.adopt(self._process)
            self.old[guardian] = {line["key"] for line in lines}
            for line in lines:
                self._on_message(line)
        await asyncio.sleep(START_S)
        self.guardian = host.begin_guardian(self._process)

    def send(self, line: dict[str, Any]) -> bool:
        for old, keys in self.old.items():
            if line.get("key") in keys:
                self._process.tell_guardian(old, line)
                return True
            if line["do"] in ("end_all", "close") or (line["do"] == "lease" and line["stop_at"] > -math.inf):
                self._process.tell_guardian(old, line)
        if self.guardian is None:
            return False
        self._process.tell_guardian(self.guardian, json.loads(json.dumps(line)))
        return True

    def hear(self, line: dict[str, Any]) -> None:
        self._on_message(line)

    def lose(self) -> None:
        """Replace the guardian after its death."""
        self.guardian = None
        self._process.loop.call_later(0.1, self._replace)

    def _replace(self) -> None:
        self._on_dead({})
        self.guardian = self._process.host.begin_guardian(self._process)
        self._on_ready()

    async def close(self, grace_s: float) -> None:
        self.send({"do": "close", "reason": "the node was stopped", "grace_s": grace_s})
        # The last orders may still be on their way.
        while any(guardian is not None and not guardian.gone for guardian in (self.guardian, *self.old)):
            await asyncio.sleep(0.01)
        await asyncio.sleep(3 * LINE_S)
        self._on_dead({})

    async def detach(self) -> None:
        for guardian in filter(None, (self.guardian, *self.old)):
            self._process.host.cluster.time.at(self._process.loop.now_s + 2 * LINE_S, guardian.lose_node)
        self.guardian, self.old = None, {}


class NoPruner(OutputPruner):
    """Does nothing: the simulation writes no output files that could be removed."""

    def add(self, name: str) -> None:
        pass

    def prune_soon(self) -> None:
        pass


class NoSyncer(OutputSyncer):
    """Does nothing: the simulation writes no output files that could be synced."""

    def start(self) -> None:
        pass

    def end(self, name: str, *, was_interrupted: bool = False) -> None:
        pass


class SimSupervisor(Supervisor):
    """The real supervisor with a simulated guardian. Writes no files."""

    def __init__(self, process: Process, on_started: Callable[..., None], on_finished: Callable[..., None]) -> None:
        host, cluster = process.host, process.host.cluster
        config = ExecutionConfig(process.settings.data_dir, host.name, running_max=PLACES)

        def finished(result: AttemptResult) -> None:
            if result.never_started:
                cluster.not_started(host.name, result.run_id, result.reason)
            on_finished(result)

        super().__init__(config, process.clock, on_started, finished)
        self.keeper = SimGuardianRestarter(process, self._commands.guardian)
        self._commands.guardian = self.keeper
        self._pruner = NoPruner(config.data_dir, 0)
        self._syncer = NoSyncer(config.data_dir)
