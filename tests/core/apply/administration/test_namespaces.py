"""The rows of namespaces, and what they change in pruning, pools, locks and restores."""

import copy

import pytest

from peercron.core.apply.restores.restored_tokens import namespaces_after_restore
from peercron.core.apply.restores.snapshot_restore import adopt
from peercron.core.apply.slots.ledger import run_id_of_event
from peercron.core.command_result import Refusal
from peercron.core.commands.external_triggers import EmitEvent
from peercron.core.commands.jobs import AdoptJobs, ApplyJobs, DeleteJob, PutJob, StageJobs
from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.namespaces import DeleteNamespace, SetNamespace
from peercron.core.commands.runs import RunJob
from peercron.core.commands.tokens import CreateToken
from peercron.core.limits import CONFINED_SCOPES_MAX, NAMESPACE_ENTRIES_MAX, NAMESPACES_MAX
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.locks import Claim
from peercron.core.model.namespaces import Namespace
from peercron.core.model.params import DeclaredParam
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import EventTrigger, ManualTrigger
from peercron.core.queries.locks import waits_in_lock_queue
from peercron.core.queries.namespaces import namespace_of_uid, namespaces_of_flow
from peercron.core.queries.pools.queues import priority_with_item
from peercron.core.queries.runs.lookups import find_entry
from peercron.core.reasons import words
from tests.core.builders import cluster, definition, done, refused


@pytest.fixture
def state():
    state = cluster("n1")
    done(state, CreateToken("ops", b"o" * 32, (Scope.ADMIN,)))
    done(state, SetNamespace("shop", workers=("web",), pools=("db",)))
    return state


def test_a_change_keeps_the_lists_that_it_does_not_name(state):
    done(state, SetNamespace("shop", pools=(), allow=(("Shop Devs", (Scope.JOBS,)),)))
    assert state.namespaces["shop"] == Namespace("shop", workers=("web",), allow=(("Shop Devs", (Scope.JOBS,)),))


@pytest.mark.parametrize(
    "command",
    [
        SetNamespace("a/b"),
        SetNamespace("shop", workers=("*",)),
        SetNamespace("shop", pools=("db", "db")),
        SetNamespace("shop", channels=tuple(f"c{n}" for n in range(NAMESPACE_ENTRIES_MAX + 1))),
        SetNamespace("shop", allow=(("devs", (Scope.ADMIN,)),)),
        SetNamespace("shop", allow=(("a,b", (Scope.READ,)),)),
        ApplyJobs((), resources=(Namespace("shop", allow=(("devs", ()),)),)),
        CreateToken("ci", b"c" * 32, (), confined=((Scope.ADMIN, "shop"),)),
        CreateToken("ci", b"c" * 32, (), confined=((Scope.JOBS, ""),)),
        CreateToken("ci", b"c" * 32, (Scope.WORKER,), group="web", confined=((Scope.JOBS, "shop"),)),
        CreateToken("ci", b"c" * 32, (), confined=((Scope.JOBS, "shop"),) * (CONFINED_SCOPES_MAX + 1)),
    ],
)
def test_invalid_rights_change_nothing(state, command):
    before = dict(state.namespaces), dict(state.tokens)
    assert refused(state, command) is Refusal.INVALID
    assert (state.namespaces, state.tokens) == before


def test_a_confined_token_has_nothing_in_the_fields_that_older_releases_read(state):
    done(state, CreateToken("ci", b"c" * 32, (), confined=((Scope.JOBS, "shop"),)))
    token = state.tokens[b"c" * 32]
    assert (token.scopes, token.namespace, token.scope_texts) == ((), "", ["jobs@shop"])


def test_the_number_of_namespaces_is_limited(state):
    state.namespaces = {f"n{n}": Namespace(f"n{n}") for n in range(NAMESPACES_MAX)}
    done(state, SetNamespace("n0", workers=("web",)))
    assert refused(state, SetNamespace("more")) is Refusal.LIMIT
    assert refused(state, ApplyJobs((), resources=(Namespace("more"),))) is Refusal.LIMIT


def test_a_row_from_a_file_stays_while_its_namespace_has_jobs(state):
    row = Namespace("shop", ("other",), owner="ops")
    done(state, ApplyJobs((definition(namespace="shop"),), resources=(row,), is_file=True))
    assert state.namespaces == {"shop": Namespace("shop", ("other",))}
    assert refused(state, DeleteNamespace("shop")) is Refusal.CONFLICT
    done(state, DeleteJob("shop/job"))
    done(state, DeleteNamespace("shop"))
    assert (state.namespaces, state.resource_owners) == ({}, {})
    assert refused(state, DeleteNamespace("shop")) is Refusal.NOT_FOUND


@pytest.mark.parametrize(
    "command", [ApplyJobs((), "git", prune_namespaces=("shop",)), AdoptJobs("f", 1, "git", prune_namespaces=("shop",))]
)
def test_a_team_prunes_only_its_own_jobs_of_an_owner(state, command):
    done(state, ApplyJobs(tuple(definition(namespace=name, owner="git") for name in ("shop", "bi"))))
    done(state, StageJobs("f", JobsPart(0, (), ())))
    done(state, command)
    assert list(state.job_uids) == ["bi/job"]


def test_a_flow_has_the_namespaces_of_steps_that_are_still_to_come(state):
    done(state, PutJob(definition(namespace="shop")))
    done(state, PutJob(definition(namespace="bi", trigger=ManualTrigger(), after=("shop/job",))))
    flow = done(state, RunJob("shop/job")).value
    assert (namespace_of_uid(state, flow), namespaces_of_flow(state, flow)) == ("shop", {"shop", "bi"})
    assert (namespace_of_uid(state, "ff/1"), namespaces_of_flow(state, "ff/1")) == ("", set())


@pytest.mark.parametrize(
    ("namespace", "pool", "priority"), [("shop", "db", -1), ("shop", "shop.db", 8), ("x", "db", 8)]
)
def test_the_items_of_a_team_pass_nobody_in_a_shared_pool(state, namespace, pool, priority):
    job = definition(namespace=namespace, queue=f"{namespace}/q", pool=pool, priority=-1)
    assert priority_with_item(state, job, 9) == priority


def test_a_team_that_listens_to_a_foreign_event_cannot_refuse_it(state):
    trigger = EventTrigger("bi", "done")
    done(state, PutJob(definition(namespace="shop", trigger=trigger, declared_params=(DeclaredParam("day"),))))
    done(state, PutJob(definition(namespace="bi", trigger=trigger)))
    index = done(state, EmitEvent("bi", "done", (("rows", "7"),))).index
    assert [run.job_key for run in state.runs.values()] == ["bi/job"]
    assert "rows" in words(find_entry(state, run_id_of_event(state.job_uids["shop/job"], index)).reason)


def acquire(key, owner):
    return AcquireLock(
        *key.split("/"), Claim(owner=owner, ttl_ms=9_000, request=owner), True, member="id-n1", session=1
    )


@pytest.mark.parametrize(("first", "second"), [("shop/a", "bi/b"), ("bi/a", "shop/b"), ("shop/a", "shop/b")])
def test_equal_names_of_owners_make_a_deadlock_only_within_one_team(state, first, second):
    for key, owner in ((first, "x"), (first, "y"), (second, "y")):
        done(state, acquire(key, owner))
    if first[:2] == second[:2]:
        assert refused(state, acquire(second, "x")) is Refusal.DEADLOCK
    else:
        done(state, acquire(second, "x"))


def test_a_waiter_with_the_name_of_a_run_does_not_hold_up_that_run(state):
    for owner in ("x", "y", "run 7/1"):
        done(state, acquire("shop/a", owner))
    assert not waits_in_lock_queue(state, "7/1")


def test_a_restore_brings_rows_only_into_a_new_cluster(state):
    snapshot = copy.deepcopy(state)
    done(state, DeleteNamespace("shop"))
    assert namespaces_after_restore(state, snapshot) == {}
    other = cluster("m1")
    assert namespaces_after_restore(other, snapshot) == snapshot.namespaces
    done(other, CreateToken("own", b"x" * 32, (Scope.ADMIN,)))
    done(other, PutJob(definition()))
    assert namespaces_after_restore(other, snapshot) == {}


def test_a_row_that_a_restore_keeps_also_keeps_its_owner(state):
    done(state, ApplyJobs((), resources=(Namespace("old", owner="a"),)))
    snapshot = copy.deepcopy(state)
    done(state, DeleteNamespace("old"))
    done(state, ApplyJobs((), resources=(Namespace("new", owner="b"),)))
    adopt(state, snapshot)
    assert (list(state.namespaces), state.resource_owners) == (["shop", "new"], {"namespace new": "b"})
