"""Jobs with the same `together_on` run on one node, and move together when it is lost."""

from __future__ import annotations

from random import Random

import pytest

from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import DeleteJob, FailBack, MoveColocation, PutJob
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession, SuspectSession
from peercron.core.commands.runs import ExpireAttempt, RunJob
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, CommandProbe, FileProbe
from peercron.core.model.policies import Failback, Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import EveryTrigger, ManualTrigger, ProbeTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.nodes.workers import worker_named
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.reasons import words
from peercron.views.jobs.explain import explain
from tests.core.apply.alerts.watched_cluster import MINUTE, WatchedCluster
from tests.core.builders import NOW, SECOND, complaint, definition, finished, info, job, refused, started
from tests.core.invariants import violations
from tests.core.worker_builders import by_worker, digest_of, expiry, opening


class Hosts(WatchedCluster):
    """The nodes a, b and c. The jobs dump and upload stay together on b."""

    def __init__(self, home="b", **keys):
        super().__init__()
        for name in "abc":
            self.boot(name)
        self.state.wellness.clear()
        self.keys = {"mode": Mode.STANDBY, "together_on": home, "trigger": ManualTrigger(), "overlap": Overlap.ALLOW}
        self.keys |= keys
        self.add("dump")
        self.add("upload")

    def add(self, name, **keys):
        self.put(name, **(self.keys | keys))

    def boot(self, name, **facts):
        facts = {"lost_after_max_ms": 60 * MINUTE, "machine": name} | facts
        self.do(OpenSession(info(name, **facts), self.state.index + 1))

    def lose(self, name):
        self.do(ExpireSession(f"id-{name}", self.state.members[f"id-{name}"].session))

    def run(self, name="dump"):
        self.do(RunJob(f"default/{name}"))
        return self.where(name)

    def where(self, name="dump"):
        """Return the node of the job's newest run, or "" if that waits."""
        assert violations(self.state) == []
        attempt = self.newest(name).live_attempt
        return name_of(self.state, attempt.member) if attempt else ""

    def newest(self, name="dump"):
        return live_runs(self.state, job(self.state, name).uid)[-1]

    def run_once(self, name="dump"):
        node = self.run(name)
        self.end(name=name)
        return node

    def fail_over(self):
        self.lose("b")
        self.wait(30, SECOND)
        assert self.run_once() == "a"


def test_all_runs_go_to_the_named_node_however_busy_it_is():
    hosts = Hosts()
    assert [hosts.run(name) for name in ("dump", "upload", "dump", "upload")] == ["b"] * 4


def test_a_name_that_is_no_node_keeps_the_jobs_on_the_node_that_they_got_first():
    hosts = Hosts("old-host")
    assert (hosts.run_once(), hosts.run_once("upload")) == ("a", "a")
    hosts.lose("a")
    hosts.wait()
    assert hosts.run_once() == "b"
    hosts.boot("a")
    hosts.wait()
    assert hosts.run_once("upload") == "a"


def test_the_jobs_go_to_their_old_host_when_it_joins():
    hosts = Hosts("d")
    assert hosts.run_once() == "a"
    hosts.boot("d")
    assert hosts.run_once() == "a"
    hosts.wait()
    assert hosts.run_once() == "d"


def test_a_short_outage_moves_nothing():
    hosts = Hosts()
    hosts.lose("b")
    assert hosts.run() == ""
    assert words(hosts.newest().reason).startswith("the jobs that stay together on b have not left node b yet")
    hosts.wait(29, SECOND)
    assert hosts.where() == ""
    hosts.boot("b")
    assert hosts.where() == "b"


def test_no_other_node_stands_in_for_a_suspect():
    hosts = Hosts()
    hosts.do(SuspectSession("id-b", hosts.state.members["id-b"].session, True))
    assert hosts.run() == "b"


def test_an_outage_between_two_slots_moves_nothing():
    hosts = Hosts()
    hosts.lose("b")
    hosts.wait(30)
    hosts.boot("b")
    assert hosts.run("upload") == "b"


def test_a_stall_ends_no_run_even_of_a_job_of_each_second():
    hosts = Hosts()
    hosts.add("often", trigger=EveryTrigger(SECOND, NOW))
    hosts.wait(1, SECOND)
    hosts.lose("b")
    assert hosts.running("often")[0].live_attempt.lost_after_ms == 30 * SECOND


def test_the_jobs_move_together_and_return_after_a_minute():
    hosts = Hosts()
    hosts.lose("b")
    assert (hosts.run(), hosts.run("upload")) == ("", "")
    assert hosts.planner.next_due_ms() == hosts.now_ms + 30 * SECOND
    hosts.wait(30, SECOND)
    assert (hosts.where(), hosts.where("upload")) == ("a", "a")
    assert words(hosts.newest().live_attempt.why) == "stands in for b, for all jobs that stay together on b"
    hosts.end(name="dump"), hosts.end(name="upload")
    hosts.boot("b")
    hosts.wait(59, SECOND)
    assert hosts.run_once() == "a"
    hosts.wait(1, SECOND)
    assert (hosts.run(), hosts.run("upload")) == ("b", "b")


@pytest.mark.parametrize("how", ["key", "setting"])
def test_a_shorter_lost_after_shortens_the_wait(how):
    hosts = Hosts(lost_after_ms=0) if how == "key" else Hosts()
    hosts.boot("b", **({"lost_after_max_ms": 0} if how == "setting" else {}))
    hosts.lose("b")
    assert hosts.run() == "a"


def test_a_new_leader_waits_for_a_node_that_boots_later():
    hosts = Hosts()
    hosts.lose("b")
    hosts.wait(60)
    hosts.planner = Planner(hosts.state, leading_since_ms=hosts.now_ms)
    assert hosts.run() == ""
    hosts.wait(30, SECOND)
    assert hosts.where() == "a"


def test_no_job_moves_while_another_may_still_run_on_the_lost_node():
    hosts = Hosts()
    hosts.run()
    hosts.do(started(dump := hosts.newest()))
    hosts.lose("b")
    hosts.run("upload")
    hosts.wait(4)
    assert hosts.where("upload") == ""
    assert refused(hosts.state, MoveColocation("default/b", "id-a", "id-b"), hosts.now_ms) is Refusal.NOT_READY
    hosts.do(ExpireAttempt(dump.id, dump.live_attempt.token, dump.live_attempt.session))
    assert (hosts.where(), hosts.where("upload")) == ("a", "a")


def test_the_jobs_return_only_when_none_of_them_runs_and_no_run_waits_for_that():
    hosts = Hosts()
    hosts.fail_over()
    hosts.run()
    hosts.boot("b")
    hosts.wait(5)
    assert hosts.run_once("upload") == "a"
    assert refused(hosts.state, FailBack("default/upload"), hosts.now_ms) is Refusal.NOT_READY
    hosts.end(name="dump")
    assert hosts.run("upload") == "b"


def test_the_jobs_stay_with_their_stand_in_when_another_than_their_home_returns():
    hosts = Hosts()
    hosts.lose("a"), hosts.lose("b")
    hosts.wait()
    assert hosts.run_once() == "c"
    hosts.boot("a")
    hosts.wait(5)
    assert hosts.run_once() == "c"


def test_failback_by_hand_takes_all_jobs_back():
    hosts = Hosts(failback=Failback.MANUAL)
    assert refused(hosts.state, FailBack("default/dump")) is Refusal.CONFLICT
    hosts.fail_over()
    assert refused(hosts.state, FailBack("default/dump"), hosts.now_ms) is Refusal.NOT_READY
    hosts.boot("b")
    hosts.wait(5)
    assert hosts.run_once() == "a"
    hosts.do(FailBack("default/dump"))
    assert hosts.run("upload") == "b"


def test_a_drained_node_keeps_the_jobs_only_while_one_of_them_runs():
    """Otherwise a long backup would cost all other jobs their slots."""
    hosts = Hosts()
    hosts.run()
    hosts.do(DrainMember("id-b", True))
    assert hosts.run_once("upload") == "b"
    hosts.end(name="dump")
    assert hosts.run("upload") == "a"


def test_the_stand_in_suits_all_jobs():
    hosts = Hosts()
    hosts.add("upload", nodes=("b", "c"))
    hosts.lose("b")
    hosts.wait()
    assert (hosts.run(), hosts.run("upload")) == ("c", "c")


def test_without_a_node_that_suits_all_jobs_they_stay():
    hosts = Hosts()
    hosts.add("upload", nodes=("b",))
    hosts.lose("b")
    hosts.wait()
    assert hosts.run() == ""


def test_a_retry_stays_on_the_node():
    hosts = Hosts(retry=Retry(max=1, base_ms=SECOND, jitter=False))
    hosts.run()
    hosts.end(AttemptState.FAILED, "dump")
    hosts.wait()
    assert hosts.where() == "b"


def test_the_run_of_a_job_that_has_left_still_holds_the_others():
    hosts = Hosts()
    hosts.run()
    hosts.add("dump", together_on="", mode=Mode.SINGLE)
    hosts.add("upload", nodes=("a", "c"))
    assert hosts.run("upload") == ""
    hosts.end(name="dump")
    assert hosts.where("upload") == "a"


def test_a_retry_that_keeps_its_hosts_needs_no_colocation_that_is_gone():
    hosts = Hosts(retry=Retry(max=1, base_ms=SECOND, jitter=False))
    hosts.do(DeleteJob("default/upload"))
    hosts.run()
    hosts.add("dump", together_on="", mode=Mode.SINGLE, task=CommandTask(("other",)))
    hosts.end(AttemptState.FAILED, "dump")
    hosts.wait()
    assert (hosts.state.colocations, bool(hosts.where())) == ({}, True)


def test_other_namespaces_and_other_values_hold_nothing_up():
    hosts = Hosts()
    hosts.add("report", together_on="c")
    hosts.do(PutJob(definition("dump", namespace="shop", **hosts.keys)))
    hosts.do(RunJob("shop/dump"))
    hosts.do(DrainMember("id-b", True))
    assert (hosts.run(), hosts.run("report")) == ("a", "c")


def test_the_state_forgets_a_colocation_without_jobs():
    hosts = Hosts()
    hosts.do(DeleteJob("default/dump"))
    assert list(hosts.state.colocations) == ["default/b"]
    hosts.do(DeleteJob("default/upload"))
    assert (hosts.state.colocations, hosts.planner.next_due_ms()) == ({}, None)


def test_jobs_on_workers_move_and_return_without_a_list_of_nodes():
    hosts = Hosts("w2", workers=("web",))
    hosts.do(CreateToken("admin", digest_of("admin"), (Scope.ADMIN,)))
    hosts.do(CreateToken("web", digest_of("web"), (Scope.WORKER,), 0, "web"))
    for name in ("w1", "w2", "w3"):
        hosts.do(opening(name, lost_after_max_ms=MINUTE))
    hosts.wait()

    def run_once(name):
        node = hosts.run(name)
        hosts.do(by_worker(run := hosts.newest(name), finished(run)))
        return node

    assert (run_once("dump"), run_once("upload")) == ("w2", "w2")
    hosts.do(expiry(hosts.state, worker_named(hosts.state, "w2").info.id))
    hosts.wait()
    assert (run_once("dump"), run_once("upload")) == ("w1", "w1")
    hosts.do(opening("w2", 2))
    hosts.wait()
    assert run_once("dump") == "w2"


@pytest.mark.parametrize("seed", range(20))
def test_after_any_outages_and_edits_each_run_starts_and_the_jobs_are_home(seed):
    dice, hosts = Random(seed), Hosts()
    for _ in range(80):
        node, name = dice.choice("abc"), dice.choice(("dump", "upload"))
        action = dice.choice(("run", "run", "run", "end", "end", "lose", "boot", "drain", "edit", "wait", "leader"))
        if action == "run":
            hosts.run(name)
        elif action == "end" and hosts.running(name):
            hosts.end(name=name)
        elif action in ("lose", "boot"):
            getattr(hosts, action)(node)
        elif action == "drain":
            hosts.do(DrainMember(f"id-{node}", dice.random() < 0.5))
        elif action == "edit":
            hosts.add(name, nodes=dice.choice(((), ("b", "c"), ("a", "b"))))
        elif action == "leader":
            hosts.planner = Planner(hosts.state, leading_since_ms=hosts.now_ms)
        hosts.wait(1, dice.choice((1, 20 * SECOND)))
        assert len(hosts.state.live_attempts) <= 1
    for node in "abc":
        hosts.boot(node)
        hosts.do(DrainMember(f"id-{node}", False))
    hosts.wait(10)  # the pauses after lost attempts
    while running := [name for name in ("dump", "upload") if hosts.running(name)]:
        hosts.end(name=running[0])
    hosts.wait(40)
    assert hosts.state.live_runs == {}
    assert hosts.run() == "b"


def test_a_move_to_an_unknown_node_is_refused():
    assert refused(Hosts().state, MoveColocation("default/b", "id-x", "id-b")) is Refusal.NOT_FOUND


def test_explain_names_the_node_and_its_role():
    hosts = Hosts()
    hosts.fail_over()
    why = explain(hosts.state, job(hosts.state, "upload"), hosts.now_ms)["why"]
    assert 'all jobs with together_on = "b" run on a, which stands in for b' in why


@pytest.mark.parametrize(
    "keys",
    [
        {"mode": Mode.TURNS},
        {"together_on": "a b"},
        {"checks": (Check("up", CommandProbe(("true",))),)},
        {"trigger": ProbeTrigger(Check(TRIGGER_CHECK, FileProbe("/in"), rise=1, fall=1), well=True)},
    ],
)
def test_keys_that_would_part_the_jobs_are_refused(keys):
    hosts = Hosts()
    assert complaint(hosts.state, PutJob(definition("other", **(hosts.keys | keys)))) == "together_on"
