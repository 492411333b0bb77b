"""A cluster behind the real command line, in which random troubles happen, with a model of the work that is due."""

from __future__ import annotations

import shlex
from collections import Counter
from random import Random

from peercron.core.apply import apply
from peercron.core.commands.jobs import PauseJob, PutJob, ResumeJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.message_queues import PutItem, PutQueue
from peercron.core.commands.runs import ExtendAttempt, RunJob
from peercron.core.commands.tokens import CreateToken
from peercron.core.commands.workers import SetFaults
from peercron.core.model.policies import Concurrency, Mode, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import CronTrigger, ManualTrigger
from peercron.core.model.workers import Fault, FaultKind
from peercron.core.planner.planner import Planner
from peercron.core.queries.attempts.uncertain_attempts import is_disconnected
from peercron.core.queries.queues.item_runs import item_facts
from tests.cli.conftest import Shell
from tests.core.builders import HOUR, attempt_of, definition, finished, info, internal_error, started
from tests.core.worker_builders import digest_of, expiry, opening

HOURLY = CronTrigger("0 * * * *", "UTC")
TOKEN = "admin"
WORKERS = ("w1", "w2", "w3")
QUEUE = {"retry": Retry(base_ms=0), "concurrency": Concurrency(per_node=1)}
ON_HOSTS = {"mode": Mode.PARALLEL, "workers": ("web",)}


def step(name, *after, **keys):
    return definition(name, trigger=ManualTrigger(), after=tuple([f"default/{key}" for key in after]), **keys)


#: Trouble -> the jobs that can have it.
JOBS = {
    "runs": [definition("backup", trigger=HOURLY), definition("sync", trigger=HOURLY)],
    "shards": [definition("patch", trigger=HOURLY, **ON_HOSTS)],
    "flows": [
        definition("extract", trigger=HOURLY),
        step("spread", "extract", **ON_HOSTS),
        step("rates", "extract"),
        step("load", "spread", "rates"),
    ],
    "items": [step("mail", queue="default/mails", **QUEUE)],
    "posted runs": [definition("render", trigger=HOURLY, mode=Mode.QUEUE, queue="default/renders", **QUEUE)],
    "lost worker": [step("migrate", workers=("db",))],
    "faulty worker": [step("tidy", workers=("web",))],
    "lost member": [step("reindex")],
}


def error_of(name):
    return f"RuntimeError: {name} has no disk"


class TroubledCluster:
    """A piece of work is (job, slot or item, shard). Each piece that has failed once is due until it succeeds."""

    def __init__(self, shell: Shell, seed: int = 0) -> None:
        self.shell, self.state, self.random = shell, shell.node.state, Random(seed)
        self.planner = Planner(self.state)
        self.successes, self.failed = Counter(), set()
        #: Whether the attempt at a piece of work fails. None lets it go on.
        self.fails = lambda work: False
        self.lost = []
        shell.ok("run", "list", "--since", "1h")  # opens the history
        self.do(CreateToken("admin", digest_of(TOKEN), (Scope.ADMIN,)))
        for group in ("web", "db"):
            self.do(CreateToken(group, digest_of(group), (Scope.WORKER,), 0, group))
        for name in WORKERS:
            self.do(opening(name))

    def do(self, command):
        async def in_the_loop_of_the_node():
            self.shell.clock.step_wall(1)
            return apply(self.state, command, self.shell.clock.wall_ms())

        verdict = self.shell.node_does(in_the_loop_of_the_node())
        if error := internal_error(self.state, verdict):
            raise error
        return verdict

    def add(self, *definitions):
        for each in definitions:
            if each.queue:
                self.do(PutQueue(*each.queue.split("/"), 60_000, 2, "rejects"))  # they share their dead letters
            assert hasattr(verdict := self.do(PutJob(each)), "value"), verdict

    def run(self, line):
        """Run a command line as it is printed."""
        return self.shell(*shlex.split(line, comments=True)[1:], PEERCRON_TOKEN=TOKEN)

    def settle(self):
        """Let the leader plan, and end the attempts, until nothing more happens at this time."""
        for _ in range(1_000):
            commands = self.planner.plan(self.shell.clock.wall_ms())
            for command in commands:
                self.planner.settle(command, self.do(command))
            if not commands and not self._end_an_attempt():
                return
        raise AssertionError("the cluster does not come to rest")

    def _end_an_attempt(self):
        for run in list(self.state.runs.values()):
            if run.live_attempt is None or is_disconnected(self.state, run.live_attempt):
                continue
            name, item = run.job_key.removeprefix("default/"), item_facts(self.state, run).get("item")
            work = name, item["slot"] if isinstance(item, dict) else item or run.slot_ms, run.member
            if (fails := self.fails(work)) is None:
                continue
            if fails:
                self.failed.add(work)
                tail = f"starting\n{error_of(name)}\ncleaning up\n"
                self.do(finished(run, AttemptState.FAILED, exit_code=1, reason="exit code 1", output_tail=tail))
            else:
                self.successes[work] += 1
                self.do(finished(run))
            return True
        return False

    def next_hour(self):
        self.shell.clock.step_wall(HOUR - self.shell.clock.wall_ms() % HOUR)
        self.settle()

    def make_troubles(self):
        """Choose some troubles, and let them happen for some hours."""
        random = self.random
        troubles = random.sample(sorted(JOBS), random.randint(2, 4))
        self.add(*(each for trouble in troubles for each in JOBS[trouble]))
        share = random.choice([0.3, 0.5, 0.9])
        self.fails = lambda work: random.random() < share
        for hour in range(1, random.randint(2, 5)):
            is_paused = "runs" in troubles and random.random() < 0.2
            if is_paused:
                self.do(PauseJob("default/backup"))
            if "items" in troubles:
                self.do(PutItem("default", "mails", str(hour).encode()))
            self.next_hour()
            if is_paused:
                self.do(ResumeJob("default/backup"))
        if "lost worker" in troubles:
            self.lose_worker()
        if "faulty worker" in troubles:
            self.do(SetFaults("w1.1", 1, (Fault(FaultKind.DISK, "the disk is full"),)))
            self.lost.append(SetFaults("w1.1", 1, ()))
        if "lost member" in troubles:
            self.add(step("reindex", nodes=("n2",)))
            self.lose_host("reindex", OpenSession(info("n2"), 1), lambda: ExpireSession("id-n2", 1))
            self.lost.append(OpenSession(info("n2"), 2))

    def lose_worker(self):
        self.lose_host("migrate", opening("w9", group="db"), lambda: expiry(self.state, "w9.1"))
        self.lost.append(opening("w9", 2, group="db"))

    def lose_host(self, name, join, leave):
        """Let a host join, start the job with this name, and get lost with the attempt on it."""
        self.do(join)
        self.fails = lambda work: None
        run_id = self.do(RunJob(f"default/{name}")).value
        self.settle()
        run = self.state.runs[run_id]
        self.do(started(run))
        self.do(ExtendAttempt(run.id, attempt_of(run).token, 24 * HOUR))
        self.do(leave())
        self.failed.add((name, run.slot_ms, ""))

    @property
    def undone(self):
        return {work for work in self.failed if not self.successes[work]}
