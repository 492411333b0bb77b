"""A purge leaves nothing of a team under the name of its namespace, and takes nothing from the others."""

from random import Random

import pytest

from peercron.core.command_result import Refusal
from peercron.core.commands.alerts import SilenceAlerts
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.leases import OpenClient
from peercron.core.commands.message_queues import CancelItem, PutItem
from peercron.core.commands.namespaces import DeleteNamespace, PurgeNamespace, SetNamespace
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import RunJob
from peercron.core.commands.secrets import SetSecret
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.runs import AttemptState
from peercron.core.model.secrets import Ciphertext
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.leftovers import is_of_purged_team
from peercron.core.queries.namespaces import namespace_of_uid
from tests.core.builders import cluster, definition, done, finished, refused
from tests.core.invariants import violations
from tests.core.random_commands import some_command_with_files
from tests.core.test_invariants import first_violation
from tests.core.worker_builders import digest_of, opening


def token(name, *scopes, **more):
    return CreateToken(name, digest_of(name), scopes, **more)


def fill(state, name):
    done(state, SetNamespace(name, workers=(name, "web"), allow=((name, (Scope.JOBS,)), ("all", (Scope.READ,)))))
    for command in (
        token(name, Scope.WORKER, group=name),
        token(f"{name}-app", Scope.WORKER, group="web", namespace=name),
        token(f"{name}-ci", confined=((Scope.JOBS, name),)),
        opening(f"{name}-1", group=name),
        SetSecret(name, "dsn", Ciphertext(bytes(8), bytes(12), bytes(17))),
        PutKey(name, "k", b"1", ttl_ms=60_000),
        PutItem(name, "q", b"1"),
        SetPool(f"{name}.db", 1),
        SetCalendar(f"{name}.days", ("mon",)),
        SilenceAlerts(f"{name}/*", 1000),
        OpenClient("app", 60_000, namespace=name),
        PutJob(definition(namespace=name, owner="git", pool=f"{name}.db")),
    ):
        done(state, command)
    done(state, CancelItem(name, "q", done(state, PutItem(name, "q", b"2")).value))


@pytest.fixture
def state():
    state = cluster("n1")
    done(state, token("ops", Scope.ADMIN))
    fill(state, "lab.eu")
    fill(state, "lab")
    return state


def names(state):
    tables = (state.namespaces, state.job_uids, state.secrets, state.keys, state.queues, state.pools, state.calendars)
    rows = [each.name for each in state.tokens.values()] + [each.queue for each in state.call_results.values()]
    rows += [each.info.name for each in state.workers.values() if not each.removed]
    rows += [each.namespace for each in (*state.leases.values(), *state.changes.values())]
    return {*rows, *(name for table in (*tables, state.silences, state.returnable_uids) for name in table)}


def test_a_purge_removes_exactly_the_things_of_its_namespace(state):
    before, uid = names(state), state.job_uids["lab/job"]
    assert done(state, PurgeNamespace("lab")).value == 0
    assert names(state) == {name for name in before if name == "ops" or name.startswith("lab.eu")}
    assert violations(state) == []
    assert namespace_of_uid(state, uid) != "lab"
    done(state, PutJob(definition(namespace="lab", owner="git")))
    assert [is_of_purged_team(state, "lab/job", each) for each in (uid, state.job_uids["lab/job"])] == [True, False]


def test_a_token_keeps_its_rights_elsewhere_and_a_shared_group_its_token(state):
    done(state, token("both", confined=((Scope.JOBS, "lab"), (Scope.RUN, "shop"))))
    done(state, token("ada", user="ada", user_groups=("all", "lab"), ttl_ms=1000))
    done(state, token("kim", user="kim", user_groups=("lab",), ttl_ms=1000))
    done(state, token("web", Scope.WORKER, group="web"))
    done(state, PurgeNamespace("lab"))
    assert digest_of("kim") not in state.tokens
    both, ada, web = (state.tokens[digest_of(name)] for name in ("both", "ada", "web"))
    assert (both.scope_texts, ada.user_groups, web.group) == (["run@shop"], ("all",), "web")


def test_a_purge_waits_for_live_runs_which_could_still_write(state):
    run_id = done(state, RunJob("lab/job")).value
    assert done(state, PurgeNamespace("lab")).value == 1
    assert ("lab" in state.namespaces, digest_of("lab-ci") in state.tokens) == (True, False)
    done(state, finished(state.runs[run_id], AttemptState.CANCELLED))
    assert (done(state, PurgeNamespace("lab")).value, violations(state)) == (0, [])


def test_a_purge_after_a_deletion_still_knows_the_groups(state):
    done(state, SetNamespace("old", workers=("old",)))
    done(state, token("old", Scope.WORKER, group="old"))
    done(state, DeleteNamespace("old"))
    done(state, PurgeNamespace("old"))
    assert digest_of("old") not in state.tokens


def test_a_purge_is_refused_for_a_foreign_follower_and_for_a_namespace_that_was_no_team(state):
    done(state, PutJob(definition(trigger=ManualTrigger(), after=("lab/job",))))
    assert [refused(state, PurgeNamespace(name)) for name in ("lab", "default")] == [
        Refusal.CONFLICT,
        Refusal.NOT_FOUND,
    ]


def test_below_its_level_a_deletion_leaves_no_trace(state):
    state.level = 6
    done(state, SetNamespace("old"))
    done(state, DeleteNamespace("old"))
    assert (state.ended_namespaces, refused(state, PurgeNamespace("lab"))) == ({}, Refusal.UNSUPPORTED)


@pytest.mark.parametrize("seed", range(3))
def test_purges_between_random_commands_keep_the_invariants(seed):
    def some(dice, state):
        if dice.random() > 0.04:
            return some_command_with_files(dice, state)
        return PurgeNamespace("default") if "default" in state.namespaces else SetNamespace("default")

    assert first_violation(Random(seed), some=some) == ""
